/** Implements `db.procedures`. It encodes each call once, and turns the node's answer into a result or an error. */

import { checkOptions, invalidArgument, isPlainObject } from '../../api/arguments.ts'
import { type ErrorFields, HoldfastError } from '../../api/holdfast-error.ts'
import type { AnyModule, ProcedureCallOptions, Procedures } from '../../api/procedure-types.ts'
import type { ByteString } from '../../base/bytes.ts'
import type { CallAnswer, CallError, LeasedJob } from '../../state/tables/executor/procedure-calls.ts'
import { decodeByteString, withEncoding } from '../../state/tables/values/value-codec.ts'
import { droppable } from '../abortable.ts'
import { findLease, type Lease } from '../queues/lease.ts'
import { trace } from '../tracing.ts'
import type { Transport } from '../transport.ts'

const JOB_METHODS = ['signal', 'defer', 'fail']

export function createProcedures(transport: Pick<Transport, 'call'>): Procedures<AnyModule> {
  const send = async (
    name: string,
    given: unknown,
    options: ProcedureCallOptions | undefined,
  ): Promise<unknown> => {
    if (typeof name !== 'string') throw invalidArgument('the name of a procedure must be a string')
    const tenant = options === undefined ? undefined : tenantOf(options)
    const leases: Lease[] = []
    const argument = encodeArgument(withPlainJobs(given, leases))
    const jobs = leases.map(({ queue, job }): LeasedJob => [queue, job.id, job.token])
    // An undefined property would be encoded and decoded on every step of the call's way.
    const call = { name, argument, ...(tenant !== undefined && { tenant }), ...(jobs.length > 0 && { jobs }) }
    const sent = droppable(transport, options).call('procedure', call)
    for (const [at, lease] of leases.entries()) lease.track(sent.then((answer) => hasCompleted(answer, at)))
    return resultOf(await sent)
  }
  const call = (name: string, argument?: unknown, options?: ProcedureCallOptions): Promise<unknown> =>
    trace('procedures.call', name, () => send(name, argument, options))
  return { call } as Procedures<AnyModule>
}

function tenantOf(options: ProcedureCallOptions): string | undefined {
  checkOptions('call()', options, ['tenant', 'signal'])
  const { tenant } = options
  if (tenant === undefined || typeof tenant === 'string') return tenant
  if (typeof tenant === 'bigint' || Number.isSafeInteger(tenant)) return String(tenant)
  throw invalidArgument('tenant must be a string or an integer')
}

/** A job has methods, which cannot be sent. Returns the argument with the data of each job in its place, and collects their leases. */
function withPlainJobs(argument: unknown, leases: Lease[]): unknown {
  if (!isPlainObject(argument)) return argument
  const plain = (value: unknown): unknown => {
    const lease = findLease(value)
    if (lease === undefined) return value
    leases.push(lease)
    return Object.fromEntries(Object.entries(lease.job).filter(([name]) => !JOB_METHODS.includes(name)))
  }
  if (findLease(argument) !== undefined) return plain(argument)
  if (!Object.values(argument).some(findLease)) return argument
  return Object.fromEntries(Object.entries(argument).map(([name, value]) => [name, plain(value)]))
}

function encodeArgument(argument: unknown): ByteString {
  try {
    return withEncoding(argument, (bytes, length) => bytes.latin1Slice(0, length))
  } catch (error) {
    throw invalidArgument((error as Error).message)
  }
}

/** In the form that `Lease.track` takes. A failure of the procedure itself says nothing about the job, so its handler decides. */
function hasCompleted(answer: CallAnswer, job: number): true | null {
  if (typeof answer === 'string' || answer.completed?.includes(job) !== true) return null
  if (answer.error !== undefined) throw errorOf(answer.error)
  return true
}

function resultOf(answer: CallAnswer): unknown {
  if (typeof answer === 'string') return answer === '' ? undefined : decodeByteString(answer)
  if (answer.error !== undefined) throw errorOf(answer.error)
  return resultOf(answer.result ?? '')
}

/** The class of the application's own error exists only in the node, so the caller gets an `Error` with its properties. */
function errorOf({ name, ...fields }: CallError): Error {
  if (name === 'HoldfastError') return new HoldfastError(fields as ErrorFields)
  const { message, code } = fields
  return Object.assign(new Error(message), name !== 'Error' && { name }, code !== undefined && { code })
}
