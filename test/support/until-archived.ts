/** Waits for the log archive of a real node. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { BackupStatus } from '../../src/server/backup/service/backup-status.ts'
import { connectResp } from '../faults/nemesis/resp-connection.ts'
import { readEndpointsJson } from '../integration/holdfast-process.ts'

const TIMEOUT_MS = 90_000

/** Resolves once every earlier write can be restored. One of the nodes in `directories` must be the archiver. */
export async function untilArchived(...directories: readonly string[]): Promise<void> {
  const sinceMs = Date.now()
  for (;;) {
    const statuses = await Promise.all(directories.map(archiveStatusOf))
    if (statuses.some((status) => (status?.restorableUntilMs ?? 0) > sinceMs)) return
    if (Date.now() > sinceMs + TIMEOUT_MS) throw new Error(`the archive lags: ${JSON.stringify(statuses)}`)
    await sleep(50)
  }
}

export async function archiveStatusOf(directory: string): Promise<BackupStatus['archive']> {
  const connection = await connectResp((await readEndpointsJson(directory)).redis)
  try {
    return (JSON.parse(String(await connection.call('HOLDFAST.BACKUP', 'STATUS'))) as BackupStatus).archive
  } finally {
    connection.close()
  }
}
