/**
 * The codecs of a gRPC service. protobuf.js generates them from the .proto files when a message type is first used. They read into and
 * write from the handlers' own objects, with no intermediate message.
 *
 * A decoded message is a plain object with the .proto field names. 64-bit integers are strings, enums are numbers, and bytes are views of
 * the request. An absent field has its default value, or null if it is a message; an absent `oneof` member or `optional` field is omitted.
 * A reply may omit any field, and may give a 64-bit integer as a number or a bigint.
 */
import assert from 'node:assert/strict'
import protobuf from 'protobufjs'

export type MethodCodec = {
  /** Throws if the message is malformed. */
  readonly decodeRequest: (message: Buffer) => unknown
  /** The result includes the gRPC message prefix (`PREFIX_BYTES`). */
  readonly encodeReply: (reply: unknown) => Buffer
}

/** Precedes each message: a compression flag and a big-endian length. */
export const PREFIX_BYTES = 5

const NO_BYTES = Buffer.alloc(0)

class MessageReader extends protobuf.BufferReader {
  // These methods return strings instead of `Long` values, which is safe because the generated decoders store the results without
  // examining them.
  override int64(): protobuf.Long {
    return decimal(super.int64()) as never
  }

  override uint64(): protobuf.Long {
    return decimal(super.uint64()) as never
  }
}

function decimal(value: protobuf.Long): string {
  return value.high === 0 ? String(value.low >>> 0) : (value as { toString(): string }).toString()
}

/** Converts bigints and rejects the names of enum values, for both of which the base class would silently write zero. */
class MessageWriter extends protobuf.BufferWriter {
  /** Also accepts a numeric string, because map keys are passed as strings. */
  override int32(value: number | string): protobuf.Writer {
    const number = Number(value)
    assert(!Number.isNaN(number), 'an enum or a 32-bit integer must be a number')
    return super.int32(number)
  }

  override int64(value: protobuf.Long | number | string | bigint): protobuf.Writer {
    return super.int64(typeof value === 'bigint' ? String(value) : value)
  }

  override uint64(value: protobuf.Long | number | string | bigint): protobuf.Writer {
    return super.uint64(typeof value === 'bigint' ? String(value) : value)
  }
}

/** Returns the codec of each method, by name. `service` is a full name. */
export function loadCodecs(file: string, service: string): ReadonlyMap<string, MethodCodec> {
  const root = new protobuf.Root().loadSync(file, { keepCase: true })
  root.resolveAll()
  const prepared = new Set<protobuf.Type>()
  const codecs = new Map<string, MethodCodec>()
  for (const method of root.lookupService(service).methodsArray) {
    const { resolvedRequestType: requestType, resolvedResponseType: replyType } = method
    assert(requestType !== null && replyType !== null)
    codecs.set(method.name, {
      decodeRequest: (message) => {
        decodeIntoPlainObjects(requestType, prepared)
        return requestType.decode(new MessageReader(message))
      },
      encodeReply: (reply) => {
        const writer = new MessageWriter().bool(false).fixed32(0)
        const frame = replyType.encode(reply as object, writer).finish() as Buffer
        frame.writeUInt32BE(frame.length - PREFIX_BYTES, 1)
        return frame
      },
    })
  }
  return codecs
}

/** Gives the type, and every type within it, a constructor that returns an object literal with the default values. */
function decodeIntoPlainObjects(type: protobuf.Type, prepared: Set<protobuf.Type>): void {
  if (prepared.has(type)) return
  prepared.add(type)
  const defaults = type.fieldsArray
    .filter((field) => field.partOf === null)
    .map((field) => `${JSON.stringify(field.name)}:${defaultSource(field)}`)
  const generate = protobuf.util.codegen([], type.name)
  generate(`return {${defaults.join(',')}}`)
  type.ctor = generate({ NO_BYTES }) as protobuf.Constructor<object>
  for (const { resolvedType } of type.fieldsArray)
    if (resolvedType instanceof protobuf.Type) decodeIntoPlainObjects(resolvedType, prepared)
}

/** The field's default value, as JavaScript source. */
function defaultSource(field: protobuf.Field): string {
  if (field.map) return '{}'
  if (field.repeated) return '[]'
  if (field.bytes) return 'NO_BYTES'
  return field.long ? '"0"' : JSON.stringify(field.typeDefault)
}
