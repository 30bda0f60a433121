/** Counts a node's work by wrapping its methods. The node preloads this module, so that a released version can be counted too. */
import { readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { isMainThread, Worker } from 'node:worker_threads'

const counts = {
  'Round trips': 0,
  'Statement executions': 0,
  'View reads': 0,
  'View messages': 0,
  'Proposed commits': 0,
}
export type Counts = typeof counts
type Methods = Record<string, (...args: unknown[]) => unknown>

const REPORT_MS = 100

export function countingVariables(checkout: string, file: string): Record<string, string> {
  return { NODE_OPTIONS: `--import=${import.meta.url}`, COUNTED_CHECKOUT: checkout, COUNTS_FILE: file }
}

export async function readCounts(file: string): Promise<Counts> {
  await sleep(5 * REPORT_MS)
  return JSON.parse(readFileSync(file, 'utf8')) as Counts
}

function count(
  figure: keyof Counts,
  methods: Methods,
  name: string,
  isCounted = (_first: unknown) => true,
): void {
  const method = methods[name] as Methods[string]
  methods[name] = function (this: unknown, ...args) {
    if (isCounted(args[0])) counts[figure] += 1
    return method.apply(this, args)
  }
}

const { COUNTED_CHECKOUT: checkout, COUNTS_FILE: file } = process.env
if (isMainThread && checkout !== undefined && file !== undefined) {
  const methodsOf = async (path: string, name: string): Promise<Methods> =>
    (await import(pathToFileURL(join(checkout, 'src', path)).href))[name].prototype
  const service = await methodsOf('api/operations/service-client.ts', 'ServiceClient')
  const plan = await methodsOf('server/collections/service/commit-plan.ts', 'CommitPlan')
  count('Round trips', service, 'run')
  count('Round trips', service, 'commit')
  // In release 0.6, `prepare` is private and `run` follows each call of it.
  count('Statement executions', plan, 'prepare' in plan ? 'prepare' : 'run')
  // The preview of a lookup by key needs no plan.
  count('Statement executions', service, 'read')
  count('View reads', await methodsOf('runtime/collections-thread.ts', 'ThreadViews'), 'ask')
  const hasRead = (message: unknown): boolean =>
    Array.isArray(message) && message.some((item) => typeof item === 'number' || item?.call === 'ask')
  count('View messages', Worker.prototype as unknown as Methods, 'postMessage', hasRead)
  count('Proposed commits', await methodsOf('server/collections/shard-router.ts', 'ShardRouter'), 'send')
  setInterval(() => {
    writeFileSync(`${file}.new`, JSON.stringify(counts))
    renameSync(`${file}.new`, file)
  }, REPORT_MS).unref()
}
