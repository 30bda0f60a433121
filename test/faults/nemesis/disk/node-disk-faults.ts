/**
 * Injects faults into one node's disk: errors, delays, a full disk, and the loss of unsynced writes.
 *
 * The fault shim (fault-shim.c) injects errors and delays, and the power-loss shim tracks unsynced writes. A full disk
 * is real: it needs a small file system for the node (tmpfs, which requires root and a mount namespace).
 */
import assert from 'node:assert/strict'
import { Buffer } from 'node:buffer'
import { execFile } from 'node:child_process'
import {
  closeSync,
  existsSync,
  openSync,
  readdirSync,
  readSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { mkdir, open } from 'node:fs/promises'
import { constants } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { compileC } from '../compile-c.ts'
import { buildShim } from '../power-loss/build-shim.ts'
import {
  type PowerLoss,
  type PowerLossReport,
  shimEnvironment,
  simulatePowerLoss,
} from '../power-loss/power-loss.ts'

const SOURCE = fileURLToPath(new URL('fault-shim.c', import.meta.url))
const CONTROL_BYTES = 32
const COUNTERS_OFFSET = 24
const PPM = 1_000_000
/**
 * The size of a node's small disk. It leaves space for the 64 MiB segments that the WAL abandons on a failing disk, until
 * they are removed.
 */
const DISK_MIB = 1_024
const FILLER_BYTES = 1024 * 1024

const run = promisify(execFile)

export type DiskFaultSpec = {
  readonly write?: 'EIO' | 'ENOSPC' | 'EROFS'
  readonly sync?: 'EIO' | 'ENOSPC'
  /** The error of calls that create or rename a file. */
  readonly name?: 'EIO' | 'ENOSPC' | 'EMFILE' | 'EROFS'
  /** The share of those calls that fail. */
  readonly share?: number
  readonly writeDelayMs?: number
  /** `Infinity` blocks every sync until the fault is removed. */
  readonly syncDelayMs?: number
}

export class NodeDiskFaults {
  readonly directory: string
  readonly environment: Readonly<Record<string, string>>
  readonly #home: string
  readonly #control: number
  readonly #journalPaths: Pick<PowerLoss, 'directory' | 'journal' | 'stash'>
  readonly #isSmall: boolean

  constructor(
    home: string,
    controlPath: string,
    journalPaths: Pick<PowerLoss, 'directory' | 'journal' | 'stash'>,
    environment: Readonly<Record<string, string>>,
    isSmall: boolean,
  ) {
    this.#home = home
    this.directory = journalPaths.directory
    this.#control = openSync(controlPath, 'r+')
    this.#journalPaths = journalPaths
    this.environment = environment
    this.#isSmall = isSmall
  }

  fail({ write, sync, name, share = 1, writeDelayMs = 0, syncDelayMs = 0 }: DiskFaultSpec): void {
    const words = Uint32Array.of(
      errnoOf(write),
      errnoOf(sync),
      errnoOf(name),
      share * PPM,
      writeDelayMs * 1_000,
      Math.min(syncDelayMs * 1_000, 0xffff_ffff),
    )
    writeSync(this.#control, Buffer.from(words.buffer), 0, words.byteLength, 0)
  }

  /** The number of calls that failed or were delayed so far. */
  get affectedCalls(): number {
    const bytes = Buffer.alloc(CONTROL_BYTES)
    assert.equal(readSync(this.#control, bytes, 0, CONTROL_BYTES, 0), CONTROL_BYTES)
    return bytes.readUInt32LE(COUNTERS_OFFSET) + bytes.readUInt32LE(COUNTERS_OFFSET + 4)
  }

  /** Fills the disk completely. Asynchronous, so that the clients in this process keep running. */
  async fill(): Promise<void> {
    assert(this.#isSmall, 'only a small disk can be filled')
    const file = await open(join(this.#home, 'filler'), 'a')
    for (let bytes = FILLER_BYTES; bytes >= 1;) {
      try {
        const { bytesWritten } = await file.write(Buffer.alloc(bytes))
        if (bytesWritten < bytes) bytes = Math.floor(bytes / 2)
      } catch (error) {
        assert.equal((error as NodeJS.ErrnoException).code, 'ENOSPC')
        bytes = Math.floor(bytes / 2)
      }
    }
    await file.close()
  }

  free(): void {
    rmSync(join(this.#home, 'filler'), { force: true })
  }

  /** The node's process must have exited. */
  simulatePowerLoss(keep: PowerLoss['keep']): PowerLossReport {
    return simulatePowerLoss({ ...this.#journalPaths, keep })
  }

  /** Treats all writes so far as durable. Otherwise the undo journal of a long run would grow without bound. */
  clearJournal(): void {
    truncateSync(this.#journalPaths.journal, 0)
    const { stash = '' } = this.#journalPaths
    for (const name of existsSync(stash) ? readdirSync(stash) : []) rmSync(join(stash, name))
  }

  /** The size of the undo journal. */
  get journalBytes(): number {
    return statSync(this.#journalPaths.journal).size
  }

  async remove(): Promise<void> {
    closeSync(this.#control)
    if (this.#isSmall) await run('umount', [this.#home])
  }
}

export type NodeDiskOptions = { readonly isSmall: boolean; readonly ignoresFsync: boolean }

/** `home` is the node's directory. The test keeps its own files next to it. */
export async function prepareNodeDisk(home: string, options: NodeDiskOptions): Promise<NodeDiskFaults> {
  await mkdir(home)
  if (options.isSmall) await run('mount', ['-t', 'tmpfs', '-o', `size=${DISK_MIB}m`, 'tmpfs', home])
  const controlPath = `${home}.faults`
  writeFileSync(controlPath, Buffer.alloc(CONTROL_BYTES))
  const journalPaths = { directory: join(home, 'data'), journal: `${home}.undo`, stash: join(home, 'stash') }
  const faultShim = await compileC(SOURCE, 'library')
  const powerLossShim = await buildShim()
  const environment = {
    ...shimEnvironment(powerLossShim, journalPaths, { ignoresFsync: options.ignoresFsync }),
    LD_PRELOAD: `${faultShim}:${powerLossShim}`,
    HOLDFAST_FAULT_DIRECTORY: journalPaths.directory,
    HOLDFAST_FAULT_CONTROL: controlPath,
  }
  return new NodeDiskFaults(home, controlPath, journalPaths, environment, options.isSmall)
}

function errnoOf(name: DiskFaultSpec['name']): number {
  return name === undefined ? 0 : constants.errno[name]
}
