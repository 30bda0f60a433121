/** Compares the codecs with the reflection-based conversion of @grpc/proto-loader, on random messages of every method. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { loadSync, type ServiceDefinition } from '@grpc/proto-loader'
import fc from 'fast-check'
import protobuf from 'protobufjs'
import { loadCodecs, PREFIX_BYTES } from './grpc-codec.ts'

const MILVUS = ['milvus.proto', 'milvus.proto.milvus.MilvusService'] as const
const SERVICES = [MILVUS, ['shardctrler.proto', 'shardctrlerpb.ShardCtrlerService']] as const
const SEED = 20_260_101
const DEPTH_MAX = 4

const SCALARS: Readonly<Record<string, fc.Arbitrary<unknown>>> = {
  bool: fc.boolean(),
  int32: fc.integer(),
  uint32: fc.nat(),
  int64: fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n).map(String),
  uint64: fc.bigInt(0n, 2n ** 64n - 1n).map(String),
  float: fc.float(),
  double: fc.double(),
  string: fc.string({ unit: 'binary', maxLength: 4 }),
  bytes: fc.uint8Array({ maxLength: 4 }),
}

function pathOf(file: string): string {
  return fileURLToPath(new URL(`../../../protocols/${file}`, import.meta.url))
}

/** Any field may be absent. */
function messageOf(type: protobuf.Type, depth = 0): fc.Arbitrary<object> {
  const fields = type.fieldsArray.flatMap((field) => {
    const { resolvedType: inner, name } = field
    if (inner instanceof protobuf.Type && depth === DEPTH_MAX) return []
    const value =
      inner instanceof protobuf.Type ? messageOf(inner, depth + 1) : SCALARS[inner ? 'int32' : field.type]
    assert(value !== undefined, field.type)
    if (field.map) return [[name, fc.dictionary(fc.nat().map(String), value, { maxKeys: 2 })]]
    return [[name, field.repeated ? fc.array(value, { maxLength: 2 }) : value]]
  })
  return fc.record(Object.fromEntries(fields), { requiredKeys: [] })
}

for (const [file, name] of SERVICES)
  test(`${name}: every method decodes and encodes as proto-loader does (seed ${SEED})`, () => {
    const codecs = loadCodecs(pathOf(file), name)
    const options = { keepCase: true, longs: String, defaults: true }
    const reference = loadSync(pathOf(file), options)[name] as ServiceDefinition
    const root = new protobuf.Root().loadSync(pathOf(file), options).resolveAll()
    assert.deepEqual([...codecs.keys()], Object.keys(reference))
    for (const method of root.lookupService(name).methodsArray) {
      const [codec, expected] = [codecs.get(method.name), reference[method.name]]
      assert(codec && expected && method.resolvedRequestType && method.resolvedResponseType)
      const sampling = { seed: SEED, numRuns: /^(Search|Query|Insert|Command)$/.test(method.name) ? 30 : 2 }
      for (const request of fc.sample(messageOf(method.resolvedRequestType), sampling)) {
        const bytes = expected.requestSerialize(request)
        assert.deepEqual(codec.decodeRequest(bytes), expected.requestDeserialize(bytes), method.name)
      }
      for (const reply of fc.sample(messageOf(method.resolvedResponseType), sampling)) {
        const bytes = expected.responseSerialize(reply)
        const frame: Buffer = codec.encodeReply(reply)
        assert.deepEqual([frame[0], frame.readUInt32BE(1)], [0, bytes.length])
        assert.deepEqual(frame.subarray(PREFIX_BYTES), bytes, method.name)
      }
    }
  })

test('a reply may hold a bigint, but not the name of an enum value', () => {
  const { encodeReply } = loadCodecs(pathOf(MILVUS[0]), MILVUS[1]).get('Insert') ?? assert.fail()
  assert.deepEqual(
    encodeReply({ insert_cnt: -5n, timestamp: 2n ** 63n }),
    encodeReply({ insert_cnt: -5, timestamp: '9223372036854775808' }),
  )
  assert.throws(() => encodeReply({ status: { error_code: 'UnexpectedError' } }), /must be a number/)
})
