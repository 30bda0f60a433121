/**
 * Fuzzes RESTORE on the key-value state machine, and the FUNCTION RESTORE decoder. The checksum is computed after the mutation.
 * A restored key must survive DUMP and RESTORE, and the reads and writes of its type.
 */

import assert from 'node:assert/strict'
import type { SimRandom } from '../../../sim/world/random.ts'
import { ByteWriter } from '../../../src/base/byte-writer.ts'
import type { ByteString } from '../../../src/base/bytes.ts'
import { isExpiringHash } from '../../../src/state/keys/dump/dump-reader.ts'
import { RdbType } from '../../../src/state/keys/dump/dump-writer.ts'
import { isError, OK, type Reply, type StatusReply } from '../../../src/state/keys/reply.ts'
import { encodeReply } from '../../../src/state/keys/reply-codec.ts'
import { dumpFunctions, readFunctionDump } from '../../../src/state/keys/script/function-dump.ts'
import { parseId } from '../../../src/state/keys/types/stream/stream-ids.ts'
import { createKvClient, type KvClient, showReply } from '../../support/kv-client.ts'
import { checkKeyRecords } from '../../support/kv-invariants.ts'
import { RDB_DICTIONARY, randomPayload, rdbCompressed, rdbString, seal } from './dump-corpus.ts'
import type { Format } from './fuzzer.ts'
import { several } from './mutator.ts'

const SOURCE_BYTES_MAX = 4_096
/** `K` stands for the key. `reads` must give the same replies for the copy; `writes` must not throw. */
const COMMANDS: Readonly<Record<string, { readonly reads: string; readonly writes: string }>> = {
  string: { reads: 'get K; strlen K', writes: 'append K x; incr K' },
  list: {
    reads: 'lrange K 0 -1; llen K; lindex K -1',
    writes: 'lpush K x; rpop K 2; lrem K 0 1; ltrim K 1 2',
  },
  set: { reads: 'sort K alpha; scard K', writes: 'smembers K; sadd K x; srem K 0; spop K 2' },
  hash: { reads: 'hlen K; hmget K 0 1', writes: 'hgetall K; hset K x y; hincrby K 0 1; hdel K 1; hscan K 0' },
  zset: {
    reads: 'zrange K 0 -1 withscores; zcard K; zcount K -inf 0; zrank K 0',
    writes: 'zadd K 1 x; zincrby K 1 0; zpopmin K 2; zremrangebyscore K 0 +inf',
  },
  stream: {
    reads: 'xrange K - +; xlen K; xinfo|groups groups K; xinfo|stream stream K full',
    writes: [
      'xpending K g0; xpending K g0 - + 10; xinfo|consumers consumers K g0; xreadgroup group g0 c0 streams K 0',
      'xclaim K g0 c1 0 1-0 2-0; xautoclaim K g0 c2 0 0; xadd K * f v; xreadgroup group g0 c0 streams K >',
      'xgroup|setid setid K g1 0; xreadgroup group g1 c1 streams K >; xack K g0 1-0 2-0; xdel K 2-0',
      'xgroup|delconsumer delconsumer K g1 c0; xgroup|delconsumer delconsumer K g0 c2; xtrim K maxlen 1; xinfo|stream stream K full; dump K',
    ].join('; '),
  },
}

function run(client: KvClient, commands: string, key: ByteString): readonly Reply[] {
  const calls = commands.split('; ').map((line) => line.split(' ').map((word) => (word === 'K' ? key : word)))
  const replies = calls.map((args) => client.call(...args))
  // A gateway forwards replies in this encoding, which asserts that integers are in range.
  encodeReply(replies, new ByteWriter())
  return replies
}

/** Entries ascend strictly, and a new entry comes last. */
function checkStreamOrder(client: KvClient): void {
  client.call('copy', 'key', 'ordered')
  const added = client.call('xadd', 'ordered', '*', 'field', 'value')
  const ids = (client.call('xrange', 'ordered', '-', '+') as readonly (readonly [string])[]).map(([id]) => id)
  assert(
    ids.every((id, at) => at === 0 || parseId(id) > parseId(ids[at - 1] as string)),
    'stream IDs out of order',
  )
  assert(isError(added) || ids.at(-1) === added, 'a stream entry after the last ID')
}

function checkRestore(payload: ByteString, random: SimRandom): boolean {
  const client = createKvClient({ isCold: random.chance(0.2) })
  const reply = client.call('restore', 'key', '0', payload)
  if (isError(reply)) {
    assert.equal(client.call('exists', 'key'), 0)
    return false
  }
  checkKeyRecords(client.host.records())
  const type = (client.call('type', 'key') as StatusReply).text
  // Every field of the hash had expired.
  if (type === 'none' && isExpiringHash(payload)) return true
  if (type === 'stream') checkStreamOrder(client)
  const { reads, writes } = COMMANDS[type] ?? assert.fail('no key')
  const replies = run(client, reads, 'key')
  assert(!replies.some(isError), showReply(replies))
  assert.deepEqual(client.call('restore', 'copy', '0', client.call('dump', 'key') as ByteString), OK)
  assert.deepEqual(run(client, reads, 'copy'), replies)
  run(client, writes, 'key')
  checkKeyRecords(client.host.records())
  return true
}

const FUNCTIONS: Format = {
  name: 'functions',
  input(random, mutate) {
    const sources = several(
      random,
      1,
      3,
      (at) => `#!lua name=l${at}\n${'return 1 '.repeat(random.below(40))}`,
    )
    const libraries = sources.map((source) => `\xf5${random.pick([rdbString, rdbCompressed])(source)}`)
    return seal(mutate.bytes(libraries.join(''), ['\xf5', ...RDB_DICTIONARY]))
  },
  check(payload) {
    const sources = readFunctionDump(payload, SOURCE_BYTES_MAX)
    if ('kind' in sources) return false
    assert(sources.every(({ length }) => length <= Math.max(SOURCE_BYTES_MAX, payload.length)))
    assert.deepEqual(readFunctionDump(dumpFunctions(sources), SOURCE_BYTES_MAX), sources)
    return true
  },
}

export const DUMP_FORMATS: readonly Format[] = [
  ...Object.entries(RdbType).map(
    ([name, type]): Format => ({
      name,
      weight: name.startsWith('stream') ? 3 : 1,
      input: (random, mutate) => randomPayload(random, mutate, type),
      check: checkRestore,
    }),
  ),
  FUNCTIONS,
]
