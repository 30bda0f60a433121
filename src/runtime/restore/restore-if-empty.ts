/**
 * `restore-if-empty`: runs the takeover of a backup location on a real data directory, before the node starts
 * (docs/guide/without-a-volume.md).
 *
 * Failure model: a restore is staged in a subdirectory, and installed only when it is complete. After an error or a crash the
 * directory has its earlier contents.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { storageError, toStorageError } from '../../base/errors/errors.ts'
import type { Logger } from '../../env/logger.ts'
import { createNodeDisk } from '../../env-node/files/node-disk.ts'
import type { DirectoryFence } from '../../env-node/locks/directory-fence.ts'
import { createNodeNetwork } from '../../env-node/network/node-network.ts'
import { createNodeClock } from '../../env-node/node-clock.ts'
import { createNodeCompression } from '../../env-node/node-compression.ts'
import { createNodeRandom } from '../../env-node/node-random.ts'
import { createObjectStores } from '../../env-node/object-store/open-object-store.ts'
import { type StartWorld, takeOver } from '../../server/backup/handover/take-over.ts'
import type { Takeover } from '../../server/backup/lease/takeover.ts'
import { MANUAL } from '../../server/backup/restore/newest-state.ts'
import type { PasswordOptions } from '../../server/control/access/required-secrets.ts'
import { IDENTITY_FILE } from '../../storage/identity.ts'
import { loadBackupKey } from '../options/load-options.ts'
import type { ResolvedOptions } from '../options/resolved-options.ts'
import { inDataDirectory } from './in-data-directory.ts'
import { logProgress } from './log-progress.ts'
import {
  beginReplacement,
  commitFirstData,
  commitReplacement,
  settleReplacement,
  writeReason,
} from './replace-data.ts'

export type StartupRestore = {
  readonly resolved: ResolvedOptions
  /** The caller holds the directory's lock. */
  readonly fence: DirectoryFence
  readonly processId: number
  readonly isRestart: boolean
  readonly login: PasswordOptions
  readonly listeners: Readonly<Record<'redis' | 'peer', boolean>>
  readonly logger: Logger
  /** Registers a cleanup that runs after the node has stopped, or failed to start. */
  readonly defer: (cleanup: () => void | Promise<void>) => void
}

/** Gives the directory the location's newest data, or rejects. */
export async function restoreIfEmpty(request: StartupRestore): Promise<Takeover> {
  await checkPorts(request)
  const { resolved, fence, isRestart, login, logger, defer } = request
  const { 'backup-to': url, 'restore-cluster': wanted, 'node-id': nodeId } = resolved.values
  const allowsUnencrypted = resolved.values['allow-unencrypted-backups']
  const [clock, random] = [createNodeClock(), createNodeRandom()]
  const disk = createNodeDisk({ directory: fence.directory, fence })
  try {
    const [key, previousKey] = [
      await loadBackupKey(resolved),
      await loadBackupKey(resolved, 'backup-previous-key'),
    ]
    const store = await createObjectStores({ clock, random }).open(url as string)
    defer(() => store.close())
    const source = { store, codec: { compression: createNodeCompression(), key } }
    const takeover = await takeOver(
      { clock, random, logger, disk, replaceData: (fill) => replaceData(request, fill) },
      {
        source,
        previousKey,
        nodeId,
        wanted,
        isRestart,
        login,
        allowsUnencrypted,
        onProgress: logProgress(logger),
      },
    )
    defer(() => takeover.lease.close())
    return takeover
  } catch (thrown) {
    throw explain(thrown)
  } finally {
    await disk.close()
  }
}

/** A start may take the lease before the node opens these ports. If one were in use then, the location would have no writer for a while. */
async function checkPorts({ resolved: { values }, listeners, logger }: StartupRestore): Promise<void> {
  const network = createNodeNetwork({
    onAcceptFault: (error) => logger.warning('a connection could not be accepted', { error }),
  })
  for (const name of ['redis', 'peer'] as const) {
    if (!listeners[name]) continue
    const address = { host: values.host, port: values[`${name}-port`] }
    await (await network.listen(address, (connection) => connection.destroy())).close()
  }
}

async function replaceData(
  request: StartupRestore,
  fill: Parameters<StartWorld['replaceData']>[0],
): Promise<void> {
  const { directory } = request.fence
  try {
    const staging = await beginReplacement(directory)
    await inDataDirectory(staging.copy, request, fill)
    if (!existsSync(join(directory, IDENTITY_FILE))) return await commitFirstData(directory)
    await writeReason(
      staging,
      'the data was stale: another instance had written to the backup location since',
    )
    await commitReplacement(directory)
  } finally {
    const quarantine = await settleReplacement(directory)
    if (quarantine !== null)
      request.logger.warning('the data directory was stale, and has been replaced', { quarantine })
  }
}

function explain(thrown: unknown): Error {
  const cause = toStorageError(thrown)
  const remedies: Readonly<Record<string, string>> = {
    backupDamaged: `To accept an older state, restore it by hand: see ${MANUAL}#go-back-to-an-earlier-state.`,
    backupKeyMismatch:
      'Set backup-key to the key of the backups. To change the key, set backup-previous-key to the old one.',
  }
  const remedy =
    remedies[cause.name] ?? (cause.retryable ? 'Start again once the store is reachable.' : cause.hint)
  return storageError(cause.name, {
    message: `restore-if-empty: ${cause.message}`,
    hint: `No data was changed. ${remedy}`,
    cause,
    context: { ...cause.context },
  })
}
