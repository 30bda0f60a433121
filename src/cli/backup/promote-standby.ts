/** `backup promote`: signals a running standby, or restores into the directory of a stopped one, whatever its release. */

import { existsSync } from 'node:fs'
import { rm, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { isoTime } from '../../base/display/iso-time.ts'
import { storageError, toStorageError } from '../../base/errors/errors.ts'
import type { PromoteFlags } from '../../cli-support/backup/backup-flags.ts'
import { withBackups } from '../../cli-support/backup/open-backups.ts'
import { type CommandContext, EXIT_FAILED, EXIT_OK } from '../../cli-support/command-context.ts'
import { reportError } from '../../cli-support/report-error.ts'
import { loadSettings, startAdvice } from '../../cli-support/target/settings.ts'
import type { Disk } from '../../env/disk.ts'
import { closing } from '../../env/disposal.ts'
import { rename } from '../../env-node/files/busy-files.ts'
import { createNodeDisk } from '../../env-node/files/node-disk.ts'
import { acquireDataDirectory } from '../../runtime/data-directory.ts'
import { showDuration } from '../../runtime/options/quantities.ts'
import { readAdvice } from '../../storage/advice-file.ts'
import { hasProvisionalId, IDENTITY_FILE, RESTORING_FILE, readIdentity } from '../../storage/identity.ts'
import { chooseFollowed, followArchive, promotionRefused } from './follow-archive.ts'
import {
  FILE_POLL_MS,
  formatRequest,
  PROMOTE_FILE,
  type Promotion,
  STANDBY_FILE,
  type StandbyRecord,
} from './standby-record.ts'

/** A primary that archived this recently may still be running. */
const RECENT_MS = 60_000

export async function promoteStandby(flags: PromoteFlags, context: CommandContext): Promise<number> {
  try {
    const settings = await loadSettings({ config: flags.config, 'data-dir': flags.dataDir }, context)
    const directory = resolve(settings.values['data-dir'])
    const isRestoring = (): boolean => existsSync(join(directory, RESTORING_FILE))
    if (!isRestoring()) throw notFollowing(directory)
    if (await isLocked(directory, context)) await promoteRunning(directory, flags, context)
    // A standby of an earlier release exits when it meets the entries of an upgraded primary.
    if (isRestoring()) await promoteStopped(directory, flags, context)
    if (!existsSync(join(directory, IDENTITY_FILE))) throw notFollowing(directory)
    const promotion = (await readRecord(directory))?.promotion
    await rm(join(directory, STANDBY_FILE), { force: true })
    context.write(`promoted the standby in ${directory}\n`)
    if (promotion !== undefined) reportPromotion(promotion, context)
    context.write(startAdvice(flags, context))
    return EXIT_OK
  } catch (thrown) {
    reportError(context, 'the promotion failed', thrown)
    return EXIT_FAILED
  }
}

/** Returns when the standby has exited. */
async function promoteRunning(
  directory: string,
  flags: PromoteFlags,
  context: CommandContext,
): Promise<void> {
  const trigger = join(directory, PROMOTE_FILE)
  await writeFile(`${trigger}.tmp`, formatRequest(flags))
  await rename(`${trigger}.tmp`, trigger)
  // The standby unlocks the directory last, so a node can start on it as soon as this command returns.
  for (let polls = 1; await isLocked(directory, context); polls++) {
    const refusal = existsSync(trigger) ? undefined : (await readRecord(directory))?.refusal
    if (refusal !== undefined) throw promotionRefused(refusal)
    if (polls % (10_000 / FILE_POLL_MS) === 0) context.writeError('waiting for the standby to catch up\n')
    await delay(FILE_POLL_MS)
  }
}

async function promoteStopped(dataDir: string, flags: PromoteFlags, context: CommandContext): Promise<void> {
  const { refusal: _earlier, ...record }: Partial<StandbyRecord> = (await readRecord(dataDir)) ?? {}
  const identity = await reading(dataDir, (disk) => readIdentity(disk, RESTORING_FILE))
  const nodeId = identity === null || hasProvisionalId(identity) ? null : identity.nodeId
  const from = flags.from ?? record.url
  const keyFile = flags.keyFile === undefined ? (record.keyFile ?? null) : resolve(flags.keyFile)
  const location = { ...flags, ...(from !== undefined && { from }), ...(keyFile !== null && { keyFile }) }
  await withBackups(location, context, async (source, url) => {
    context.writeError(`the standby is stopped; restoring from ${url}\n`)
    const { clusterId } = record
    const chosen =
      clusterId === undefined || flags.cluster !== undefined
        ? await chooseFollowed(source, flags.cluster)
        : { clusterId }
    const request = { ...record, ...chosen, url, keyFile, nodeId, source, dataDir }
    await followArchive(request, context, { allowInconsistent: flags.allowInconsistent })
  })
}

function readRecord(directory: string): Promise<StandbyRecord | null> {
  return reading(directory, (disk) => readAdvice(disk, STANDBY_FILE)) as Promise<StandbyRecord | null>
}

async function reading<Result>(directory: string, read: (disk: Disk) => Promise<Result>): Promise<Result> {
  await using disk = closing(createNodeDisk({ directory }))
  return await read(disk)
}

function reportPromotion({ reachedMs, warnings }: Promotion, context: CommandContext): void {
  const ageMs = Math.max(1, Math.ceil((Date.now() - reachedMs) / 1_000)) * 1_000
  context.write(`reached ${isoTime(reachedMs)}, ${showDuration(ageMs)} ago\n`)
  context.writeError(warnings)
  if (ageMs <= RECENT_MS)
    context.writeError(
      'warning: the primary archived within the last minute and may still be running; stop it before you start this node\n',
    )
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
