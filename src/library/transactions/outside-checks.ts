/**
 * Sends the commit of an attempt together with the checks of its reads outside `tx`
 * (docs/internals/design/tables/transactions.md#calls-outside-tx). Those reads have seen none of the attempt's writes,
 * so their statements run before the first write.
 *
 * A commit covers one group, and either one tenant or no sharded table. It omits the reads of any other data, so they never
 * make it fail.
 */

import { STATEMENTS_MAX } from '../../api/arguments.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import type { CommitResult } from '../../api/operations/commit-operations.ts'
import type { Check } from '../../api/operations/key-changes.ts'
import type { Operations } from '../../api/operations/table.ts'
import { relatedNamesOf } from '../../api/related-names.ts'
import { errorOf } from '../../api/reply-error.ts'
import type { ByteString } from '../../base/bytes.ts'
import { isJobCommand } from '../../state/keys/outbox/outbox-command.ts'
import { abortable } from '../abortable.ts'
import { hasCode } from '../queues/queue-calls.ts'
import type { Transport } from '../transport.ts'
import { type AttemptReads, checksOfCachedReads } from './cached-reads.ts'
import { type CheckedRead, type Checks, RECORDED_BYTES_MAX } from './outside-reads.ts'
import { type PreviewedRead, ReadPreviews, type Scope } from './preview-reads.ts'

type Caller = Pick<Transport, 'call'>
type Commit = Parameters<Operations['transact']>
type OutsideCommit = AttemptReads & { readonly transport: Caller; readonly signal: AbortSignal | undefined }

/** The errors of a commit that names data which it cannot cover. It has written nothing. */
const UNCOVERED_CODES: readonly string[] = ['crossGroup', 'crossShard', 'CROSSSLOT', 'NOPERM']

export async function commitWithOutsideReads(attempt: OutsideCommit, own: Commit): Promise<CommitResult> {
  const { transport, signal } = attempt
  let checks: Checks
  try {
    checks = await checksOf(attempt, own)
  } catch (error) {
    // A table was dropped after the read. The next attempt receives the error, if it reads that table again.
    if (hasCode(error, 'collectionNotFound') && !attempt.reads.isEmpty) return { kind: 'stale' }
    throw error
  }
  signal?.throwIfAborted()
  const result = await sendIfCovered(transport, withChecks(own, checks))
  if (result !== null) return result
  const covered = await coveredChecks(abortable(transport, { signal }), own, checks)
  return transport.call('transact', ...withChecks(own, covered))
}

async function checksOf(attempt: OutsideCommit, own: Commit): Promise<Checks> {
  const { keyChecks, nestedReads, tableReads, isOverflowing } = attempt.reads
  if (isOverflowing || own[2].length + nestedReads.length + tableReads.length > STATEMENTS_MAX)
    throw new HoldfastError({
      code: 'parameterInvalid',
      message: `the transaction exceeds ${STATEMENTS_MAX} calls on tables or ${RECORDED_BYTES_MAX} bytes of reads outside tx; split it, or wrap the reads that its writes do not depend on in db.outside()`,
      reason: { kind: 'requestTooLarge' },
    })
  const caller = abortable(attempt.transport, { signal: attempt.signal })
  const ownScope = scopeOf(own)
  const previews = new ReadPreviews(caller, ownScope)
  const previewed = await Promise.all(tableReads.map((read) => previews.preview(read)))
  const reads = [...nestedReads, ...previewed.filter((one) => one !== null).map(withOutcome)]
  const scope = ownScope !== undefined ? ownScope : keyChecks.length > 0 ? null : reads[0]?.tenant
  const cached =
    own[3].isAborted === true ? null : await checksOfCachedReads(attempt, caller, previews, ownScope ?? null)
  return {
    keys: scope === null ? [...keyChecks, ...(cached?.keys ?? [])] : [],
    reads: [...reads, ...(cached?.reads ?? [])].filter(({ tenant }) => tenant === scope),
  }
}

/** Jobs fit any scope. */
function scopeOf([checks, commands, statements, { tenant }]: Commit): Scope {
  if (tenant !== undefined) return tenant
  const hasKeys = checks.length > 0 || !commands.every((args) => isJobCommand({ args }))
  return hasKeys || statements.length > 0 ? null : undefined
}

function withOutcome({ checked, tenant, isCurrent }: PreviewedRead): CheckedRead {
  return { checked: isCurrent ? checked : [checked[0], { digest: '' }], tenant }
}

function withChecks([checks, commands, statements, options]: Commit, { keys, reads }: Checks): Commit {
  const firstWrite = statements.findIndex(([[method]]) => method !== 'Query')
  const at = firstWrite < 0 ? statements.length : firstWrite
  const all = [...statements.slice(0, at), ...reads.map(({ checked }) => checked), ...statements.slice(at)]
  const tenant = options.tenant ?? reads[0]?.tenant ?? undefined
  return [[...checks, ...keys], commands, all, tenant === undefined ? options : { ...options, tenant }]
}

/** Returns null if the node refuses the commit because it cannot cover all of its data. */
async function sendIfCovered(caller: Caller, commit: Commit): Promise<CommitResult | null> {
  try {
    const result = await caller.call('transact', ...commit)
    return result.kind === 'error' && UNCOVERED_CODES.includes(errorOf(result).code) ? null : result
  } catch (error) {
    if (UNCOVERED_CODES.some((code) => hasCode(error, code))) return null
    throw error
  }
}

/**
 * Selects the checks that the commit can cover. A handle does not know the groups, so it adds each key and each table in turn
 * to a commit that writes nothing.
 */
async function coveredChecks(
  caller: Caller,
  [checks, [command], statements]: Commit,
  { keys, reads }: Checks,
): Promise<Checks> {
  // Such a commit has no commands, so a check of a command's key stands in for them.
  const needsStandIn = command !== undefined && checks.length + statements.length === 0
  const standIns = needsStandIn ? await caller.call('commandKeys', command as ByteString[]) : []
  const probe: Commit = [
    [...checks, ...standIns.map((key): Check => [key, null])],
    [],
    statements,
    { isAborted: true },
  ]
  const parts: Checks[] = [
    ...Map.groupBy(reads, ({ checked: [statement] }) =>
      JSON.stringify([statement[1], relatedNamesOf(statement)]),
    )
      .values()
      .map((ofTable) => ({ keys: [], reads: ofTable })),
    ...keys.map((check) => ({ keys: [check], reads: [] })),
  ]
  const covered: Checks[] = []
  const joined = (all: readonly Checks[]): Checks => ({
    keys: all.flatMap((part) => part.keys),
    reads: all.flatMap((part) => part.reads),
  })
  // The first covered part chooses the group of an attempt that has no data of its own.
  for (const part of parts)
    if ((await sendIfCovered(caller, withChecks(probe, joined([...covered.slice(0, 1), part])))) !== null)
      covered.push(part)
  return joined(covered)
}
