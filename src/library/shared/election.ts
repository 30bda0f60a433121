/**
 * Keeps a node running for a shared data directory: follows the process that owns the node, and competes for the election lock
 * when that node stops. The lock only selects who starts a node; the directory lock guarantees that there is one writer.
 *
 * Failure model: if a takeover fails, the waiting calls reject with its cause and the next call tries again. While another instance holds the
 * location of a node without a volume, calls reject at once, and the takeover is repeated in the background. The loss of the
 * directory and a fatal error of this process's own node are permanent, so a fault cannot restart nodes for ever.
 */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Endpoints, LogEntry } from '../../api/api.ts'
import { HoldfastError } from '../../api/holdfast-error.ts'
import { HOLDFAST_VERSION } from '../../base/version.ts'
import {
  type FileIdentity,
  identifyFile,
  isDisplaced,
  type PinnedDirectory,
  pinDirectory,
} from '../../env-node/files/file-identity.ts'
import { makeDirectory } from '../../runtime/make-directory.ts'
import { mayReplaceWal } from '../../runtime/restore/replace-data.ts'
import { findOwner, type Greeting, type Owner, tryElectionLock } from '../../runtime/sharing/local-sockets.ts'
import type { NodeThread } from '../node-thread.ts'
import { differingOptions, type NodeOptions } from '../open-options.ts'
import { CLOSED } from '../transport.ts'

const POLL_MS = 20
const WAITING_WARNING_MS = 10_000
/** The pause after a failed takeover lets another process try, for example one with a newer release. */
const TAKEOVER_PAUSE_MS = 250
const TAKEOVER_ATTEMPTS = 3
/** The pause between two takeovers while another instance holds the location. Each probes that instance, and so writes to the store. */
const REPLACED_PAUSE_MS = 4_000
const NOT_WRITABLE: readonly unknown[] = ['EACCES', 'EPERM', 'EROFS', 'ENOTDIR', 'EEXIST']

export type Candidate = {
  readonly options: NodeOptions
  readonly createThread: () => NodeThread
  readonly onLog: (entry: LogEntry) => void
}

export class Election {
  /**
   * The addresses of the node's listeners. The object is updated in place, because a takeover changes the ports that
   * were given as 0.
   */
  readonly endpoints: Endpoints = { redis: null, milvus: null, http: null }
  readonly #candidate: Candidate
  readonly #directory: string
  /** The running election, or the last one while its owner serves. */
  #round: Promise<void> | null = null
  #owner: Owner | null = null
  #ownNode: { readonly thread: NodeThread; readonly unlock: () => void } | null = null
  #resigning: Promise<void> | undefined
  /**
   * Identifies the database's lock file and WAL directory, so that `verify` notices their replacement. Holding the WAL
   * directory open keeps its inode number from being reused.
   */
  #database: { readonly files: readonly FileIdentity[]; readonly wal: PinnedDirectory } | null = null
  #failure: HoldfastError | null = null
  /** Set while the latest takeover has found that another instance holds the location. */
  #replaced: { readonly error: HoldfastError; readonly timer: NodeJS.Timeout } | null = null

  constructor(candidate: Candidate) {
    this.#candidate = candidate
    this.#directory = candidate.options.dataDir
  }

  get hasFailed(): boolean {
    return this.#failure !== null
  }

  /** Null unless this process runs the node. */
  get ownThread(): NodeThread | null {
    return this.#failure === null ? (this.#ownNode?.thread ?? null) : null
  }

  /** Resolves when a node serves the directory. Rejects with a `HoldfastError`. */
  async untilServed(): Promise<void> {
    await this.verify()
    if (this.#replaced !== null) throw this.#replaced.error
    await this.#joinRound()
  }

  #joinRound(): Promise<void> {
    return (this.#round ??= this.#elect().then(
      () => void (this.#replaced = null),
      (thrown: unknown) => {
        const error = explain(thrown, this.#directory)
        this.#round = this.#replaced = null
        if (error.code === 'instanceReplaced')
          this.#replaced = { error, timer: setTimeout(() => this.#takeOver(), REPLACED_PAUSE_MS).unref() }
        throw error
      },
    ))
  }

  /** Rejects after a permanent failure. A takeover must not create an empty database in place of a deleted one. */
  async verify(): Promise<void> {
    const [isLockDisplaced, isWalDisplaced] = await Promise.all(this.#database?.files.map(isDisplaced) ?? [])
    if (isLockDisplaced === true || (isWalDisplaced === true && !mayReplaceWal(this.#directory)))
      this.#failure ??= new HoldfastError({
        code: 'dataDirectoryLost',
        message: `the data directory ${this.#directory} was deleted, moved or replaced while in use`,
        hint: 'Open the database again. A moved directory holds every acknowledged write.',
      })
    if (this.#failure !== null) throw this.#failure
  }

  async close(): Promise<void> {
    this.#failure = new HoldfastError(CLOSED)
    await Promise.allSettled([this.#round])
    clearTimeout(this.#replaced?.timer)
    this.#owner?.socket.destroy()
    this.#database?.wal.close()
    await this.#resign()
  }

  async #elect(): Promise<void> {
    const directory = this.#directory
    let attemptsLeft = this.#database === null ? 1 : TAKEOVER_ATTEMPTS
    let warnAtMs = performance.now() + WAITING_WARNING_MS
    if (this.#database === null) await makeDirectory(directory, 0o700)
    while (true) {
      const owner = await findOwner(directory, WAITING_WARNING_MS)
      if (owner !== null) return this.#follow(owner)
      await this.verify()
      const unlock = this.#ownNode === null ? tryElectionLock(directory) : null
      if (unlock !== null) {
        await this.#startNode(unlock).catch(async (error: unknown) => {
          if (--attemptsLeft === 0 || (error as HoldfastError).code === 'instanceReplaced') throw error
          await sleep(TAKEOVER_PAUSE_MS)
        })
        continue
      }
      if (performance.now() > warnAtMs) {
        warnAtMs = performance.now() + WAITING_WARNING_MS
        this.#log(
          'warning',
          'waiting for the owner of the shared database, which is recovering, stopping or suspended',
        )
      }
      await sleep(POLL_MS)
    }
  }

  async #follow(owner: Owner): Promise<void> {
    const { greeting, socket } = owner
    try {
      await this.verify()
      this.#compare(greeting)
      const [lock, wal] = [join(this.#directory, '.lock'), join(this.#directory, 'log')]
      this.#database ??= { files: await Promise.all([lock, wal].map(identifyFile)), wal: pinDirectory(wal) }
    } catch (error) {
      socket.destroy()
      throw error
    }
    this.#owner = owner
    Object.assign(this.endpoints, greeting.endpoints)
    if (socket.closed) this.#takeOver()
    else socket.once('close', () => this.#takeOver())
  }

  /**
   * Starts an election after the owner has gone. An idle process does so too, because ports, scheduled backups and the
   * command line need a node.
   */
  #takeOver(): void {
    this.#round = null
    if (this.#failure !== null) return
    this.#joinRound().catch((error: HoldfastError) => {
      const { code, message, hint } = error
      if (code !== CLOSED.code && code !== 'instanceReplaced')
        this.#log('error', 'the takeover of the shared database failed', { error: { code, message, hint } })
    })
  }

  #compare({ pid, version, options }: Greeting): void {
    const names = differingOptions(this.#candidate.options, options)
    const message = `process ${pid} shares ${this.#directory} with other options: ${names.join(', ')}`
    const hint =
      'Pass the same options in every process, because any of them can run the node. To change them, stop all the processes.'
    if (names.length > 0 && this.#database === null)
      throw new HoldfastError({ code: 'dataDirectoryInUse', message, hint })
    // Only warn if this process already uses the database. The new owner may have opened it during a takeover, when
    // there were no options to compare with.
    if (names.length > 0) this.#log('warning', message, { hint })
    if (version !== HOLDFAST_VERSION)
      this.#log(
        'warning',
        `process ${pid} runs the shared database with Holdfast ${version}; this process has ${HOLDFAST_VERSION}`,
      )
  }

  async #startNode(unlock: () => void): Promise<void> {
    let thread: NodeThread | undefined
    try {
      thread = this.#candidate.createThread()
      await thread.call('start', { ...this.#candidate.options, isRestart: this.#database !== null })
    } catch (error) {
      await Promise.resolve(thread?.close()).finally(unlock)
      throw error
    }
    this.#ownNode = { thread, unlock }
    void thread.failed.then((error) => {
      this.#failure ??= new HoldfastError(error)
      // `close` reports a failure of this stop.
      return Promise.allSettled([this.#resign()])
    })
  }

  async #resign(): Promise<void> {
    this.#resigning ??= this.#ownNode?.thread.close().finally(this.#ownNode.unlock)
    await this.#resigning
  }

  #log(level: LogEntry['level'], message: string, fields: LogEntry['fields'] = {}): void {
    this.#candidate.onLog({ level, message, fields: { directory: this.#directory, ...fields } })
  }
}

function explain(cause: unknown, directory: string): HoldfastError {
  if (cause instanceof HoldfastError) return cause
  const { code, message } = cause as NodeJS.ErrnoException
  return new HoldfastError(
    {
      code: NOT_WRITABLE.includes(code) ? 'dataDirectoryNotWritable' : 'connectionFailed',
      message: `cannot share the data directory ${directory}: ${message}`,
      hint: 'dataDir must be a writable directory on a local file system, and all processes must run as the same user.',
    },
    { cause },
  )
}
