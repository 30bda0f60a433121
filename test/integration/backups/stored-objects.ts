/** Inspects a directory that serves as an object store, and stalls a process that restores from it. */
import { createHash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { readdir, readFile, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { createDirectoryStore } from '../../../src/env-node/object-store/directory-store.ts'
import { listBackups } from '../../../src/server/backup/format/backup-objects.ts'
import { byCluster } from '../../../src/server/backup/format/retention-rules.ts'
import { type SpawnOptions, temporaryDirectory } from '../holdfast-process.ts'

/** The modification time of every file and directory, and the hash of every file. */
export async function fingerprintOf(directory: string): Promise<Record<string, string>> {
  const entries = ['', ...(await readdir(directory, { recursive: true }))].map(async (name) => {
    const path = join(directory, name)
    const stats = await stat(path)
    const hash = stats.isFile()
      ? createHash('sha256')
          .update(await readFile(path))
          .digest('hex')
      : ''
    return [name, `${stats.mtimeMs} ${hash}`] as const
  })
  return Object.fromEntries(await Promise.all(entries))
}

/** The IDs of the histories that have a backup, in the order of their oldest backups. */
export async function historiesIn(directory: string): Promise<string[]> {
  const store = createDirectoryStore(directory)
  try {
    return [...byCluster(await listBackups(store)).keys()]
  } finally {
    await store.close()
  }
}

export type StalledReads = {
  /** Makes the process stall at its first read of a run. */
  readonly spawn: SpawnOptions
  reached(): Promise<void>
  resume(): Promise<void>
}

/** Reads of the runs `except` do not stall. */
export async function stallReads(t: TestContext, except: readonly string[] = []): Promise<StalledReads> {
  const marker = join(await temporaryDirectory(t), 'stalled')
  const preload = new URL('stall-reads-preload.ts', import.meta.url).href
  return {
    spawn: {
      environment: { NODE_OPTIONS: `--import=${preload}`, STALL_MARKER: marker, STALL_EXCEPT: except.join() },
    },
    async reached() {
      while (!existsSync(marker)) await setTimeout(20)
    },
    resume: () => rm(marker),
  }
}
