/**
 * `backup restore --follow` and `backup promote`. `backup promote` signals the standby through a trigger file in the
 * standby's data directory.
 *
 * Failure model: the standby keeps retrying during object store outages. If it is stopped, its directory is an unfinished
 * restore, and the next restore starts again from the newest backup.
 */
import { existsSync } from 'node:fs'
import { rm, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { storageError, toStorageError } from '../../base/errors/errors.ts'
import type { NodeId } from '../../base/ids.ts'
import { acquireDataDirectory } from '../../runtime/data-directory.ts'
import { Standby } from '../../server/archive/standby.ts'
import { beginRestore, finishRestore } from '../../server/backup/restore-node.ts'
import { RestoredState } from '../../server/backup/restored-state.ts'
import { Archive } from '../../storage/archive/archive.ts'
import { IDENTITY_FILE, RESTORING_FILE } from '../../storage/identity.ts'
import type { RunSource } from '../../storage/objects/run-reader.ts'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../command-context.ts'
import { reportError } from '../report-error.ts'
import { inDataDirectory } from '../start/in-data-directory.ts'
import { loadSettings, startAdvice } from '../target/settings.ts'
import type { PromoteFlags } from './backup-flags.ts'
import { withProgress } from './choose-restore.ts'
import { showExactTime } from './restore-time.ts'

const PROMOTE_FILE = 'promote'
const STORE_POLL_MS = 1_000
const FILE_POLL_MS = 25
const LINE_MS = 60_000
/** Errors that stop the standby, because retrying cannot resolve them. */
const FATAL_ERRORS: readonly string[] = ['backupKeyMismatch', 'newerFormat', 'internalError']

export type FollowRequest = {
  readonly source: RunSource
  readonly clusterId: string
  readonly dataDir: string
  readonly nodeId: NodeId | null
}

/** Returns after the promotion, with the time that was reached. */
export async function followArchive(request: FollowRequest, context: CommandContext): Promise<number> {
  const { source, clusterId, dataDir, nodeId } = request
  if ((await new Archive(source, clusterId).bounds()) === null) {
    throw storageError('backupNotFound', {
      message: `cluster ${clusterId} has no log archive in ${source.store.location}`,
      hint: 'Start its nodes with archive-interval.',
    })
  }
  const trigger = join(resolve(dataDir), PROMOTE_FILE)
  return inDataDirectory(dataDir, context, async (world) => {
    const identity = await beginRestore(world, nodeId)
    await rm(trigger, { force: true })
    let showProgress: ConstructorParameters<typeof RestoredState>[2] | null = null
    const state = new RestoredState(world, source, (progress) => showProgress?.(progress))
    try {
      const standby = new Standby(source, clusterId, state)
      await withProgress(context, async (onProgress) => {
        showProgress = onProgress
        await standby.catchUp()
        showProgress = null
      })
      const reachedMs = await untilPromoted(standby, trigger, context)
      await finishRestore(world, state, identity)
      await rm(trigger, { force: true })
      return reachedMs
    } finally {
      await state.close()
    }
  })
}

async function untilPromoted(standby: Standby, trigger: string, context: CommandContext): Promise<number> {
  let reported = { text: '', atMs: Number.NEGATIVE_INFINITY, isProblem: false }
  for (;;) {
    // Check for the trigger file before catching up, so that the last pass includes everything archived before the promotion.
    const isPromoted = existsSync(trigger)
    const problem = await standby.catchUp().then(() => null, toStorageError)
    if (problem !== null && FATAL_ERRORS.includes(problem.name)) throw problem
    const { reachedMs } = standby
    const state =
      reachedMs === null ? 'waiting for a restore point' : `current to ${showExactTime(reachedMs)}`
    const text =
      problem === null
        ? `standby: ${state}`
        : `standby: ${state}; cannot follow the archive: ${problem.message}`
    const isProblem = problem !== null || reachedMs === null
    if (
      text !== reported.text &&
      (isProblem || reported.isProblem || performance.now() - reported.atMs >= LINE_MS)
    ) {
      context.writeError(`${text}\n`)
      reported = { text, atMs: performance.now(), isProblem }
    }
    if (isPromoted && reachedMs !== null) return reachedMs
    const endMs = performance.now() + STORE_POLL_MS
    while (performance.now() < endMs && (isPromoted || !existsSync(trigger))) await delay(FILE_POLL_MS)
  }
}

export async function promoteStandby(flags: PromoteFlags, context: CommandContext): Promise<number> {
  try {
    const settings = await loadSettings({ config: flags.config, 'data-dir': flags.dataDir }, context)
    const directory = resolve(settings.values['data-dir'])
    const isRestoring = (): boolean => existsSync(join(directory, RESTORING_FILE))
    if (!isRestoring() || !(await isLocked(directory, context))) throw notFollowing(directory)
    await writeFile(join(directory, PROMOTE_FILE), '')
    // The standby unlocks the directory last, so a node can start on it as soon as this command returns.
    for (let polls = 1; await isLocked(directory, context); polls++) {
      if (polls % (10_000 / FILE_POLL_MS) === 0) context.writeError('waiting for the standby to catch up\n')
      await delay(FILE_POLL_MS)
    }
    if (!existsSync(join(directory, IDENTITY_FILE))) throw notFollowing(directory)
    context.write(`promoted the standby in ${directory}\n${startAdvice(flags, context)}`)
    return EXIT_OK
  } catch (thrown) {
    reportError(context, 'the promotion failed', thrown)
    return EXIT_FAILED
  }
}

async function isLocked(directory: string, context: CommandContext): Promise<boolean> {
  try {
    ;(await acquireDataDirectory(directory, context.processId)).lock.release()
    return false
  } catch (error) {
    if (toStorageError(error).name === 'dataDirectoryInUse') return true
    throw error
  }
}

function notFollowing(directory: string): Error {
  return storageError('invalidConfiguration', {
    message: `no standby is running in ${directory}`,
    hint: 'Start one with holdfast backup restore --follow, or restore without --follow.',
  })
}
