/** Validates and encodes the arguments of queue commands, and decodes their replies. */
import { Buffer } from 'node:buffer'
import { isDate } from 'node:util/types'
import type { Argument } from '../../api/api.ts'
import { checkOptions, invalidArgument } from '../../api/arguments.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import { toJsonText } from '../../api/json-text.ts'
import type { BatchOptions, JobInfo, JobOptions, JobState, QueueOptions } from '../../api/queue-types.ts'
import type { ByteString } from '../../base/bytes.ts'
import type { Reply } from '../../state/keys/reply.ts'
import {
  INT32_MAX,
  JOB_DATA_BYTES_MAX,
  NAME_BYTES_MAX,
  TIME_MS_MAX,
} from '../../state/keys/types/queue/queue-limits.ts'
import { parseExactJson } from '../../state/tables/values/exact-json.ts'
import { decodeReply, encodeCommand } from '../keys.ts'
import type { NodeTransport } from '../transport.ts'

/** The most jobs in one command, which keeps its apply time to a few milliseconds. */
export const BATCH_JOBS = 256
const SHARED_OPTIONS = ['delayMs', 'runAt', 'priority', 'maxAttempts', 'orderKey', 'group'] as const

/** Sends a command for one queue. `command` is its name without `holdfast.`. */
export type QueueCall = <Result>(command: string, ...args: Argument[]) => Promise<Result>
export type JobReply = [
  id: string,
  data: string,
  state: JobState,
  attempt: number,
  runAtMs: number,
  error: string | null,
  group?: string | null,
  batch?: BatchReply | null,
]
type BatchReply = [total: number, completed: number, failed: number, removed: number]
/** The cluster's time, and the earliest time at which a claim has work to do. */
export type Outlook = { readonly timeMs: number; readonly nextMs: number | null }

export function queueCall(
  transport: Pick<NodeTransport, 'call'>,
  name: string,
  send: (args: ByteString[]) => Promise<Reply> = (args) => transport.call('command', args),
): QueueCall {
  return async (command, ...args) =>
    decodeReply(await send(encodeCommand([`holdfast.${command}`, name, ...args]))) as never
}

export async function readOutlook(call: QueueCall): Promise<Outlook> {
  const flat = await call<unknown[]>('qstats')
  const field = (name: string): number => flat[flat.indexOf(name) + 1] as number
  return { timeMs: field('time-ms'), nextMs: field('next-ms') }
}

export function jobInfoOf([
  id,
  text,
  state,
  attempt,
  runAtMs,
  error,
  group,
  batch,
]: JobReply): JobInfo<unknown> {
  return {
    id,
    data: parseData(text),
    state,
    attempt,
    runAt: new Date(runAtMs),
    error,
    ...(group && { group }),
    ...(batch && { batch: batchOf(batch) }),
  }
}

function batchOf([total, completed, failed, removed]: BatchReply): NonNullable<JobInfo<unknown>['batch']> {
  return { total, completed, failed, removed }
}

/** A Redis client can add data that is not JSON. It reads as a string, so that it stops neither a scan nor a worker. */
export function parseData(text: string): unknown {
  try {
    return parseExactJson(text, { isAnyDepth: true })
  } catch {
    return text
  }
}

export function encodeData(data: unknown): string {
  const text = toJsonText(data, 'the data of a job')
  if (Buffer.byteLength(text) > JOB_DATA_BYTES_MAX)
    throw new HoldfastError({
      code: 'valueTooLarge',
      message: `the data of a job is limited to ${JOB_DATA_BYTES_MAX} bytes of JSON`,
      hint: 'Store the data in a key, and put the name of the key in the job.',
    })
  try {
    // Refuse what the worker could not parse, such as very deep nesting.
    parseExactJson(text)
  } catch (error) {
    throw invalidArgument(`the data of a job is not valid: ${(error as Error).message}`)
  }
  return text
}

/** The command that adds one job. Only QENQUEUE accepts a group. */
export function addCommand(queue: string, data: unknown, options: JobOptions = {}): Argument[] {
  checkOptions('a job', options, [...SHARED_OPTIONS, 'dedupeKey'])
  const name = options.group === undefined ? 'holdfast.qadd' : 'holdfast.qenqueue'
  return [name, checkText('the name of a queue', queue), encodeData(data), ...encodeJobOptions(options)]
}

/** The commands of one commit that add a batch. The first adds the final job; the others are small, so the node can yield. */
export function batchCommands(
  queue: string,
  items: readonly unknown[],
  options: BatchOptions<unknown>,
): Argument[][] {
  if (!Array.isArray(items)) throw invalidArgument('the jobs of a batch must be an array of their data')
  checkOptions('a batch', options, ['final', ...SHARED_OPTIONS])
  if (options.final === undefined)
    throw invalidArgument("a batch needs the option 'final': the data of its final job")
  const start = ['holdfast.qenqueue', checkText('the name of a queue', queue)]
  const shared = encodeJobOptions(options)
  const commands = [[...start, encodeData(options.final), ...shared, 'batch', items.length]]
  let [count, length] = [BATCH_JOBS, 0]
  for (const item of items) {
    const data = encodeData(item)
    const job = [data, ...shared, 'final', 'last']
    length += data.length
    if (count++ < BATCH_JOBS && length <= JOB_DATA_BYTES_MAX) commands.at(-1)?.push('job', ...job)
    else {
      commands.push([...start, ...job])
      count = 1
      length = data.length
    }
  }
  return commands
}

export function encodeJobOptions(options: JobOptions): Argument[] {
  const { delayMs, runAt, priority, maxAttempts, dedupeKey, orderKey, group } = options
  const args: Argument[] = []
  if (delayMs !== undefined) args.push('delay', checkDuration('delayMs', delayMs))
  if (runAt !== undefined) {
    if (delayMs !== undefined) throw invalidArgument('a job takes either delayMs or runAt')
    if (!isDate(runAt) || !(runAt.getTime() <= TIME_MS_MAX))
      throw invalidArgument('runAt must be a valid Date before the year 6400')
    args.push('at', Math.max(0, runAt.getTime()))
  }
  if (priority !== undefined) args.push('priority', checkInteger('priority', priority, -INT32_MAX))
  if (maxAttempts !== undefined) args.push('attempts', checkInteger('maxAttempts', maxAttempts, 1))
  if (dedupeKey !== undefined) args.push('dedupe', checkText('dedupeKey', dedupeKey))
  if (orderKey !== undefined) args.push('order', checkText('orderKey', orderKey))
  if (group !== undefined) args.push('group', checkText('group', group))
  return args
}

/** The arguments of QCONFIGURE after the key. */
export function encodeSettings(options: QueueOptions): Argument[] {
  checkOptions('configure()', options, ['rate', 'concurrency', 'groupConcurrency', 'paused'])
  const { rate, concurrency, groupConcurrency, paused } = options
  const limit = (what: string, value: number | null): number =>
    value === null ? 0 : checkInteger(what, value, 1)
  const args: Argument[] = []
  if (rate === null) args.push('rate-max', 0, 'rate-ms', 0)
  else if (rate !== undefined) {
    checkOptions('rate', rate, ['max', 'perMs'])
    args.push('rate-max', checkInteger('rate.max', rate.max, 1))
    args.push('rate-ms', checkDuration('rate.perMs', rate.perMs, 1))
  }
  if (concurrency !== undefined) args.push('concurrency', limit('concurrency', concurrency))
  if (groupConcurrency !== undefined)
    args.push('group-concurrency', limit('groupConcurrency', groupConcurrency))
  if (paused !== undefined) {
    if (typeof paused !== 'boolean') throw invalidArgument('paused must be true or false')
    args.push('paused', Number(paused))
  }
  return args
}

export function hasCode(error: unknown, code: string): error is HoldfastError {
  return error instanceof HoldfastError && error.code === code
}

export function checkInteger(what: string, value: number, min: number): number {
  if (Number.isInteger(value) && value >= min && value <= INT32_MAX) return value
  throw invalidArgument(`${what} must be an integer from ${min} to ${INT32_MAX}`)
}

/** Rounds up to whole milliseconds. */
export function checkDuration(
  what: string,
  value: number,
  min: number = 0,
  max: number = TIME_MS_MAX,
): number {
  if (typeof value === 'number' && value >= min && value <= max) return Math.ceil(value)
  throw invalidArgument(`${what} must be a number of milliseconds from ${min} to ${max}`)
}

export function checkText(what: string, value: unknown, bytesMax: number = NAME_BYTES_MAX): string {
  if (typeof value === 'string' && value !== '' && Buffer.byteLength(value) <= bytesMax) return value
  throw invalidArgument(`${what} must be a string of 1 to ${bytesMax} bytes`)
}
