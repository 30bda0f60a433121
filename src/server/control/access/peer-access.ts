/**
 * Holds the secrets with which a node authenticates its peers, creates the cluster key, and decides when a peer needs no proof
 * (docs/internals/design/access-control.md#peers).
 *
 * Failure model: the key is only an alternative to the password. A node that lacks it, or has a wrong one, still reaches every peer
 * that has the same password.
 */

import { type ByteString, bytesToBuffer } from '../../../base/bytes.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import type { Clock, Timer } from '../../../env/clock.ts'
import type { Disk } from '../../../env/disk.ts'
import type { Logger } from '../../../env/logger.ts'
import type { PasswordHasher } from '../../../env/password-hasher.ts'
import { startPeriodicTask } from '../../../env/periodic-task.ts'
import type { AnyGroup } from '../../../replica/group/group-factory.ts'
import {
  type Direction,
  type PeerCredentials,
  SECRET_BYTES,
  type Secret,
} from '../../../replica/transport/peer-proofs.ts'
import type { Transport } from '../../../replica/transport/transport.ts'
import { SALT_BYTES, SCRYPT } from '../../../state/auth/credentials.ts'
import {
  CLUSTER_KEY_RECORD,
  type ClusterKey,
  decodeClusterKey,
  type SetClusterKey,
} from '../../../state/machines/cluster-key-machine.ts'
import { RecordWatcher } from '../record-watcher.ts'
import { CLUSTER_KEY_FILE, readClusterKey, writeClusterKey } from './cluster-key-file.ts'
import { LoginLimiter } from './login-limiter.ts'

/** A node that joins does not know its cluster yet, so the salt is the same in all clusters. */
const PASSWORD_SALT = bytesToBuffer('holdfast-peer v1').toString('hex')
/** A node without a password trusts every peer, so its secret is public. */
const EMPTY_PASSWORD_SECRET: Secret = '00'.repeat(SECRET_BYTES)
const CREATE_INTERVAL_MS = 100
/**
 * How long connections without a proof stay open after the cluster version has risen. A member with another password receives the
 * new key over them.
 */
const GRACE_MS = 3_000

export type PeerAccessSources = {
  readonly clock: Clock
  readonly disk: Disk
  readonly logger: Logger
  readonly passwordHasher: PasswordHasher
  /** Empty if the node has none. It may change. */
  readonly password: () => ByteString
  readonly clusterId: () => string | null
  readonly clusterVersion: () => number
  /** Whether a peer may run a release without authentication, given that the cluster version allows one. */
  readonly mayHaveOlderPeers: (direction: Direction) => boolean
  readonly controlGroup: () => AnyGroup | null
  /** Whether the local replica of the control group has applied everything from before its leader's term. */
  readonly isControlCurrent: () => boolean
  readonly submit: (command: SetClusterKey) => Promise<unknown>
  readonly transport: () => Pick<Transport, 'hasUnproven' | 'closeUnproven'>
}

export class PeerAccess implements PeerCredentials {
  readonly #sources: PeerAccessSources
  readonly #limiter: LoginLimiter
  readonly #watcher: RecordWatcher
  #known: ClusterKey | null = null
  /** The contents of the file, as far as this process knows. */
  #stored: ClusterKey | null = null
  #isRecorded = false
  #hashed: { readonly password: ByteString; readonly secret: Promise<Secret> } | null = null
  /** Serializes the writes of the file. Never rejects. */
  #writing: Promise<void> = Promise.resolve()
  #hasWriteFailed = false
  #creation: Timer | null = null
  #grace: Timer | null = null
  #isStopped = false

  constructor(sources: PeerAccessSources) {
    this.#sources = sources
    this.#limiter = new LoginLimiter(sources.clock)
    this.#watcher = new RecordWatcher(
      CLUSTER_KEY_RECORD,
      (record) => this.#onRecord(decodeClusterKey(record)),
      (error) => sources.logger.error('reading the cluster key from the local replica failed', { error }),
    )
  }

  get clusterKey(): Secret | null {
    return this.#known?.clusterId === this.#sources.clusterId() ? this.#known.key : null
  }

  /**
   * Call before the peer port opens. It also hashes the password, because a starting node gives its peers only a second to say
   * whether its data directory is stale. A node that has the key needs the hash only to answer others, so it does not wait.
   */
  async load(): Promise<void> {
    const { disk, logger } = this.#sources
    this.#stored = await readClusterKey(disk).catch((error: unknown) => {
      logger.warning(`reading ${CLUSTER_KEY_FILE} failed; the node authenticates with its password`, {
        error,
      })
      return null
    })
    this.#known = this.#stored
    const hashed = this.passwordSecret().catch((error: unknown) =>
      logger.warning('hashing the password failed; the next peer connection tries again', { error }),
    )
    if (this.clusterKey === null) await hashed
  }

  isProofRequired(direction: Direction): boolean {
    const { password, mayHaveOlderPeers } = this.#sources
    if (password() === '') return false
    return this.clusterKey !== null || this.#isSupported || !mayHaveOlderPeers(direction)
  }

  passwordSecret(): Promise<Secret> {
    const password = this.#sources.password()
    if (password === '') return Promise.resolve(EMPTY_PASSWORD_SECRET)
    if (this.#hashed?.password === password) return this.#hashed.secret
    const secret = this.#sources.passwordHasher
      .scrypt(bytesToBuffer(password).toString('hex'), PASSWORD_SALT, SCRYPT)
      .catch((error: unknown) => {
        this.#hashed = null
        throw error
      })
    this.#hashed = { password, secret }
    return secret
  }

  newNonce(): ByteString {
    return this.#sources.passwordHasher.newSalt(SALT_BYTES)
  }

  isThrottled(host: string): boolean {
    return this.#limiter.isThrottled(host)
  }

  onWrongPassword(host: string): void {
    if (this.#sources.password() !== '') this.#limiter.recordFailure(host)
  }

  /** A peer's key never replaces a known one. If they differ, the replicated record decides. */
  onClusterKey(clusterId: string, key: Secret): void {
    if (this.clusterKey !== null || clusterId !== this.#sources.clusterId()) return
    this.#known = { clusterId, key }
    this.#store()
    this.#closeUnproven()
  }

  /** Call after the control group has been opened, and after it has applied an entry. */
  refresh(): void {
    const { clock, controlGroup, transport } = this.#sources
    const control = controlGroup()
    if (this.#isStopped || control === null || !this.#isSupported) return
    this.#watcher.refresh(control.store)
    if (this.#hasWriteFailed) this.#store()
    if (!this.#isRecorded)
      this.#creation ??= startPeriodicTask(clock, CREATE_INTERVAL_MS, () => this.#create())
    if (this.#grace !== null || !this.isProofRequired('incoming') || !transport().hasUnproven) return
    this.#grace = clock.setTimer(GRACE_MS, () => {
      this.#grace = null
      this.#closeUnproven()
    })
  }

  /** Resolves when no write is in flight. */
  async stop(): Promise<void> {
    this.#isStopped = true
    this.#creation?.cancel()
    this.#grace?.cancel()
    await this.#writing
  }

  /** At this cluster version, every member runs a release that authenticates. */
  get #isSupported(): boolean {
    return this.#sources.clusterVersion() >= FEATURE_VERSIONS.clusterKey
  }

  #closeUnproven(): void {
    if (this.isProofRequired('incoming')) this.#sources.transport().closeUnproven()
  }

  /** The leader proposes the key that it knows, if any, because a recovery from quorum loss may have lost only the record. */
  async #create(): Promise<void> {
    const { clusterId, controlGroup, isControlCurrent, passwordHasher, submit, logger } = this.#sources
    const [id, control] = [clusterId(), controlGroup()]
    if (id === null || control?.isLeader !== true || !isControlCurrent() || !this.#watcher.isCurrent) return
    const key = this.clusterKey ?? passwordHasher.newSalt(SECRET_BYTES)
    await submit({ kind: 'setClusterKey', clusterId: id, key }).catch((error: unknown) =>
      logger.debug('creating the cluster key failed; retrying', { error }),
    )
  }

  #onRecord(record: ClusterKey): void {
    if (record.clusterId !== this.#sources.clusterId()) return
    this.#isRecorded = true
    this.#creation?.cancel()
    if (record.key === this.clusterKey) return
    this.#known = record
    this.#store()
  }

  #store(): void {
    const { disk, logger } = this.#sources
    if (this.#isStopped) return
    this.#writing = this.#writing.then(async () => {
      const known = this.#known
      if (known === null || known === this.#stored) return
      try {
        await writeClusterKey(disk, known)
        this.#stored = known
        this.#hasWriteFailed = false
      } catch (error) {
        if (!this.#hasWriteFailed) logger.warning(`writing ${CLUSTER_KEY_FILE} failed; retrying`, { error })
        this.#hasWriteFailed = true
      }
    })
  }
}
