/**
 * `db.migrate()`: runs the steps that the journal lacks, under its lock.
 *
 * Failure model: a step is recorded only after it has returned, so a failed or interrupted one runs again.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { Database } from '../../api/api.ts'
import { checkOptions, invalidArgument } from '../../api/arguments.ts'
import type { MigrateOptions, Migration, MigrationProgress } from '../../api/migration-types.ts'
import { delay } from '../../client/client-env.ts'
import { signalOf } from '../abortable.ts'
import type { HandleTransport } from '../handle-policy.ts'
import { createBackfill } from './backfill.ts'
import { Journal, type MigratedDatabase } from './journal.ts'
import { afterOtherRebuilds } from './rebuild.ts'
import { POLL_MS, type RunningStep, runningStep, whileRenewing } from './running-step.ts'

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

export function createMigrate(transport: HandleTransport, db: MigratedDatabase): Database['migrate'] {
  return async (steps, options: MigrateOptions = {}) => {
    checkSteps(steps)
    checkOptions('migrate()', options, ['onProgress', 'signal'])
    const { onProgress = () => {} } = options
    if (typeof onProgress !== 'function') throw invalidArgument('onProgress must be a function')
    if (runningStep.getStore() !== undefined)
      throw invalidArgument('a step cannot call migrate(): it would wait for its own lock')
    const signal = signalOf(options) ?? new AbortController().signal
    const journal = new Journal(db, transport.env)
    await journal.create()
    const applied: string[] = []
    for (let awaited: Migration | undefined; ; ) {
      signal.throwIfAborted()
      const [next] = await journal.pending(steps)
      if (next === undefined) return applied
      if (await journal.tryLock())
        applied.push(...(await runLocked({ transport, db, journal, signal, onProgress }, steps)))
      else {
        if (next !== awaited) onProgress({ step: next.name, state: 'waiting' })
        awaited = next
        await delay(transport.env, POLL_MS, signal)
      }
    }
  }
}

/** Returns the names of the steps that it has recorded. It ends early if another process takes the lock. */
async function runLocked(run: Run, steps: readonly Migration[]): Promise<string[]> {
  const { transport, journal, onProgress } = run
  const lost = new AbortController()
  const signal = AbortSignal.any([run.signal, lost.signal])
  const renew = async (): Promise<void> => {
    if (!(await journal.renew())) lost.abort()
  }
  const applied: string[] = []
  try {
    await whileRenewing(transport.env, renew, async () => {
      // The previous holder may have recorded steps since the caller's read.
      for (const step of await journal.pending(steps)) {
        onProgress({ step: step.name, state: 'running' })
        // The rebuild of a dead holder can outlast its lock, and refuse the calls of the step.
        await afterOtherRebuilds(
          transport,
          signal,
          () => runStep({ ...run, signal }, step),
          REBUILD_TIMEOUT_MS,
        )
        if (!(await journal.complete(step.name))) return
        applied.push(step.name)
        onProgress({ step: step.name, state: 'done' })
      }
    })
  } catch (error) {
    // After a takeover, the new holder runs the step and reports its errors.
    await Promise.allSettled([renew()])
    if (!lost.signal.aborted) throw error
  } finally {
    // If the release fails, the next process takes the lock after its timeout.
    await Promise.allSettled([journal.unlock()])
  }
  return applied
}

async function runStep(
  { transport, db, journal, signal, onProgress }: Run,
  migration: Migration,
): Promise<void> {
  const calls = new Map<string, number>()
  const step: RunningStep = {
    signal,
    report: (progress) => onProgress({ step: migration.name, state: 'running', ...progress }),
    hasEnded: false,
    // Bound, because the journal is no part of a transaction whose callback makes the change.
    isRecorded: AsyncLocalStorage.bind((key: string) => journal.has(key)),
    record: AsyncLocalStorage.bind((key: string) => journal.add(key)),
    nextKey(kind, subject) {
      const call = `${kind} ${subject}`
      calls.set(call, (calls.get(call) ?? 0) + 1)
      return `${call} ${calls.get(call)} ${migration.name}`
    },
  }
  const backfill = createBackfill({ transport, db, journal, step })
  try {
    await runningStep.run(step, () => migration.run({ signal, backfill }))
  } finally {
    step.hasEnded = true
  }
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
