/**
 * `db.migrate()`: runs the steps that the journal lacks, under its lock.
 *
 * Failure model: a step is recorded only after it has returned, so a failed or interrupted one runs again.
 */
import type { Database } from '../../api/api.ts'
import { checkOptions, invalidArgument } from '../../api/arguments.ts'
import type { MigrateOptions, Migration, MigrationProgress } from '../../api/migration-types.ts'
import { delay } from '../../client/client-env.ts'
import { signalOf } from '../abortable.ts'
import type { HandleTransport } from '../handle-policy.ts'
import { createBackfill } from './backfill.ts'
import { Journal, LockLost, type MigratedDatabase } from './journal.ts'
import { PendingCalls } from './pending-calls.ts'
import { afterOtherRebuilds } from './rebuild.ts'
import { historyOf, isApplied, targetOf } from './recorded-calls.ts'
import { StepRows } from './row-calls.ts'
import { currentStep, POLL_MS, type RunningStep, runningStep, whileRenewing } from './running-step.ts'
import type { StepRecord } from './step-record.ts'

type Run = {
  readonly transport: HandleTransport
  readonly db: MigratedDatabase
  readonly journal: Journal
  readonly signal: AbortSignal
  readonly onProgress: (progress: MigrationProgress) => void
}

const NAME_CHARS_MAX = 255
/** Twice the lease of a rebuild. */
const REBUILD_TIMEOUT_MS = 30_000

export function createMigrate(
  transport: HandleTransport,
  db: MigratedDatabase,
  nodeId?: string,
): Database['migrate'] {
  return async (steps, options: MigrateOptions = {}) => {
    checkSteps(steps)
    checkOptions('migrate()', options, ['onProgress', 'signal', 'redo'])
    const { onProgress = () => {} } = options
    if (typeof onProgress !== 'function') throw invalidArgument('onProgress must be a function')
    let { redo } = options
    if (redo !== undefined && !steps.some(({ name }) => name === redo))
      throw invalidArgument('redo must be the name of one of the steps')
    if (currentStep() !== undefined)
      throw invalidArgument('a step cannot call migrate(): it would wait for its own lock')
    const signal = signalOf(options) ?? new AbortController().signal
    const journal = new Journal(db, transport.env, nodeId)
    await journal.create()
    const applied: string[] = []
    for (let awaited: Migration | undefined; ; ) {
      signal.throwIfAborted()
      const [next = steps.find(({ name }) => name === redo)] = await journal.pending(steps)
      if (next === undefined) return applied
      if (await journal.tryLock()) {
        applied.push(...(await runLocked({ transport, db, journal, signal, onProgress }, steps, redo)))
        redo = undefined
      } else {
        if (next !== awaited) onProgress({ step: next.name, state: 'waiting' })
        awaited = next
        await delay(transport.env, POLL_MS, signal)
      }
    }
  }
}

/** Returns the names of the steps that it has recorded. It ends early if another process takes the lock. */
async function runLocked(run: Run, steps: readonly Migration[], redo?: string): Promise<string[]> {
  const { transport, journal, onProgress } = run
  const lost = new AbortController()
  const signal = AbortSignal.any([run.signal, lost.signal])
  const renew = async (): Promise<void> => {
    if (!(await journal.renew())) lost.abort()
  }
  const applied: string[] = []
  try {
    await whileRenewing(transport.env, renew, async () => {
      if (redo !== undefined) {
        transport.policy.warnOnce(`the step '${redo}' runs at every start until the option redo is removed`)
        await journal.reopen(redo)
      }
      // The previous holder may have recorded steps since the caller's read.
      for (const step of await journal.pending(steps)) {
        onProgress({ step: step.name, state: 'running' })
        // A rebuild whose caller has died lasts until its lease expires, and refuses the calls of the step.
        const record = await afterOtherRebuilds(
          transport,
          signal,
          () => runStep({ ...run, signal }, step),
          REBUILD_TIMEOUT_MS,
        )
        if (!(await journal.complete(step.name, record))) return
        applied.push(step.name)
        onProgress({ step: step.name, state: 'done' })
      }
    })
  } catch (error) {
    // After a takeover, the new holder runs the step and reports its errors.
    await Promise.allSettled([renew()])
    if (!lost.signal.aborted && !(error instanceof LockLost)) throw error
  } finally {
    // If the release fails, the next process takes the lock after its timeout.
    await Promise.allSettled([journal.unlock()])
  }
  return applied
}

async function runStep(run: Run, migration: Migration): Promise<StepRecord> {
  const { transport, db, journal, signal, onProgress } = run
  const { name } = migration
  const calls = new PendingCalls()
  const record = await journal.recordOf(name, () => calls.hasEnded)
  await resolveInterrupted(run, record)
  const step: RunningStep = {
    name,
    scope: await journal.scopeOf(name),
    source: String(migration.run),
    block: '',
    blocks: new Set(),
    record,
    rows: new StepRows(record, (message) =>
      transport.policy.warnOnce(`the repeated step '${name}' ${message}`),
    ),
    calls,
    signal,
    report: (progress) => onProgress({ step: name, state: 'running', ...progress }),
  }
  const backfill = createBackfill({ transport, db, journal, step })
  const once = (block: string, work: () => unknown): Promise<void> => {
    const outer = currentStep() ?? step
    return outer.calls.require(runOnce(outer, block, work))
  }
  await calls.run(() => runningStep.run(step, () => migration.run({ signal, backfill, once })))
  const { awaited } = step.rows
  if (awaited.length === 0) return record
  // The step no longer makes these calls, so the row calls that it skipped were not the ones before them.
  for (const entry of awaited) await record.store.overwrite({ ...entry, supersedes: undefined })
  return runStep(run, migration)
}

/** Settles the calls during which the previous run ended. */
async function resolveInterrupted({ transport }: Run, record: StepRecord): Promise<void> {
  for (const entry of record.entries.filter(({ isDone }) => isDone !== true)) {
    const { call, name, to = '', token } = entry
    if (token !== undefined) {
      // If the abort fails, the lease expires, and the rebuild's key still prevents a repetition.
      const [aborted] = await Promise.allSettled([transport.call('rebuild.abort', name, token)])
      if (aborted.status === 'fulfilled')
        await record.save(
          entry,
          aborted.value ? { token: undefined, supersedes: undefined } : { isDone: true },
        )
    }
    if (
      (call === 'drop' || call === 'rename') &&
      !(await isApplied(transport, record, entry, await targetOf(transport, name)))
    )
      entry.supersedes = undefined
    // While the field exists, the step must copy the values that were written since. A later call may have added it again.
    if (
      (call === 'dropField' || call === 'renameField') &&
      !record.after(entry).some((later) => later.name === name && later.isDone) &&
      (await historyOf(transport, name))?.fields?.includes(to)
    )
      await record.erase([entry])
  }
}

async function runOnce(step: RunningStep, name: string, work: () => unknown): Promise<void> {
  if (typeof name !== 'string' || typeof work !== 'function')
    throw invalidArgument('once() takes a name and a function')
  const { record } = step
  const block = step.block + JSON.stringify(name)
  if (step.blocks.has(block)) throw invalidArgument(`the step '${step.name}' calls once('${name}') twice`)
  step.blocks.add(block)
  if (record.claim((entry) => entry.call === 'once' && entry.block === block) !== undefined) {
    for (const entry of record.unclaimed) if (entry.block.startsWith(block)) record.unclaimed.delete(entry)
    return
  }
  const calls = new PendingCalls()
  await calls.run(() => runningStep.run({ ...step, block, calls }, work))
  await record.save(record.append({ call: 'once', name: '', digest: '', target: null, block, isDone: true }))
}

function checkSteps(steps: unknown): void {
  if (!Array.isArray(steps)) throw invalidArgument('migrate() takes an array of steps')
  const names = new Set<string>()
  for (const step of steps as readonly (Partial<Migration> | null)[]) {
    const name = step?.name
    if (
      typeof name !== 'string' ||
      name === '' ||
      name.length > NAME_CHARS_MAX ||
      typeof step?.run !== 'function'
    )
      throw invalidArgument(
        `step ${names.size} needs a name of 1 to ${NAME_CHARS_MAX} characters and a function run`,
      )
    if (names.has(name)) throw invalidArgument(`two steps have the name '${name}'`)
    names.add(name)
  }
}
