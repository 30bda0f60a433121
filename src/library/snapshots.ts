/** The application's handle on snapshots. The handle polls a restore's progress, so `close()` does not wait for the restore. */

import type { ReadOptions, ReplaceOptions, RestoreFrom, RestoreOptions, Snapshots } from '../api/api.ts'
import { checkOptions, invalidArgument } from '../api/arguments.ts'
import { HoldfastError } from '../api/holdfast-error.ts'
import { delay } from '../client/client-env.ts'
import { abortable } from './abortable.ts'
import type { HandleTransport } from './handle-policy.ts'
import { awaitedByStep, currentStep } from './migrations/running-step.ts'
import { createCollections } from './tables/collections.ts'

const POLL_MS = 25

export function createSnapshots(thread: HandleTransport): Snapshots {
  return {
    create: (collection, name, options) => thread.call('snapshots.create', collection, name, options),
    list: async (collection?: string, options?: ReadOptions) =>
      abortable(thread, options).call('snapshots.list', collection),
    describe: async (collection, name, options) =>
      abortable(thread, options).call('snapshots.describe', collection, name),
    drop: (collection, name) => thread.call('snapshots.drop', collection, name),
    pin: (collection, name, options) => thread.call('snapshots.pin', collection, name, options),
    unpin: (pin) => thread.call('snapshots.unpin', pin),
    startRestore: (from, target, options) => startRestore(thread, from, target, options ?? {}),
    job: async (id: number, options?: ReadOptions) => abortable(thread, options).call('snapshots.job', id),
    jobs: async (options) => abortable(thread, options).call('snapshots.jobs'),
    cancel: (id) => thread.call('snapshots.cancel', id),
    collectGarbage: (options) => thread.call('snapshots.collectGarbage', options),
    async restore<R extends object>(from: RestoreFrom, target: string, options: RestoreOptions = {}) {
      checkOptions('restore()', options, ['onProgress', 'replace', 'allowSchemaChange'])
      const { onProgress = () => undefined } = options
      if (typeof onProgress !== 'function') throw invalidArgument('onProgress must be a function')
      const job = await awaitedByStep(
        waitForJob(thread, await startRestore(thread, from, target, options), onProgress),
      )
      const collection = createCollections(thread).get<R>(target)
      // A replaced table is loaded already or by its first read, and its user may lack the privilege to load it.
      if (job.replacedSnapshot === undefined) await collection.load()
      return collection
    },
  }
}

async function startRestore(
  thread: HandleTransport,
  from: RestoreFrom,
  target: string,
  { replace = false, allowSchemaChange = false }: ReplaceOptions,
): Promise<number> {
  // A migration step identifies a call by its arguments, so an ordinary restore sends no options.
  if (!replace && !allowSchemaChange) return thread.call('snapshots.startRestore', from, target)
  if (currentStep() !== undefined)
    throw invalidArgument(
      'a migration step cannot replace a table, because a repeated step would skip the changes that the restore has undone; call restore() outside migrate()',
    )
  return thread.call('snapshots.startRestore', from, target, { replace, allowSchemaChange })
}

async function waitForJob(
  thread: HandleTransport,
  id: number,
  onProgress: NonNullable<RestoreOptions['onProgress']>,
): ReturnType<Snapshots['job']> {
  for (let reported = -1; ; await delay(thread.env, POLL_MS)) {
    const job = await thread.call('snapshots.job', id)
    if (job.state === 'Failed')
      throw new HoldfastError({ code: 'restoreFailed', message: `restore job ${id} failed: ${job.reason}` })
    if (job.progress > reported) onProgress(job)
    if (job.warning !== undefined) thread.policy.warnOnce(job.warning)
    if (job.state === 'Completed') return job
    reported = job.progress
  }
}
