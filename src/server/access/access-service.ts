/** A node's implementation of `Access` (docs/internals/design/access-control.md). */
import assert from 'node:assert/strict'
import type {
  Access,
  AuditEvent,
  ChangeRequest,
  Login,
  Origin,
  Permissions,
  Principal,
} from '../../auth/access.ts'
import { encodeAccess } from '../../auth/access-machine.ts'
import { type AccessEdit, AccessRefused } from '../../auth/edits.ts'
import { ACCESS_VERSION, type AccessState, isBuiltInUser } from '../../auth/model.ts'
import type { ByteString } from '../../base/bytes.ts'
import { storageError } from '../../base/errors.ts'
import type { PasswordHasher } from '../../env/password-hasher.ts'
import { type Random, randomHex } from '../../env/random.ts'
import { AuditLog } from './audit-log.ts'
import { Authenticator, DEFAULT_PRINCIPAL, ROOT_PRINCIPAL } from './authenticator.ts'
import { HashQueue } from './hash-queue.ts'
import { EditResolver } from './resolve-edits.ts'
import { type DirectorySources, UserDirectory } from './user-directory.ts'

export const PENDING_CHANGES_MAX = 256
const CONFLICTS_MAX = 32
const REQUEST_ID_BYTES = 8
/** A name that matches no user may be a password typed into the wrong field, so the log omits it. */
const UNKNOWN_USER = '(unknown user)'

export type AccessSources = DirectorySources & {
  readonly random: Random
  readonly hasher: PasswordHasher
  /** The node's password; empty if it has none. It may change. */
  readonly password: () => ByteString
  readonly clusterVersion: () => number
}

type Plan = (state: AccessState) => readonly AccessEdit[]

export class AccessService implements Access {
  readonly system = ROOT_PRINCIPAL
  readonly #sources: AccessSources
  readonly #directory: UserDirectory
  readonly #hashes: HashQueue
  readonly #authenticator: Authenticator
  readonly #audit: AuditLog
  /** The changes of one node run in order, so that only other nodes cause conflicts. */
  #lastChange: Promise<unknown> = Promise.resolve()
  #pendingChanges = 0

  constructor(sources: AccessSources) {
    this.#sources = sources
    this.#directory = new UserDirectory(sources)
    this.#hashes = new HashQueue(sources.hasher)
    this.#audit = new AuditLog(sources.clock, sources.logger)
    this.#authenticator = new Authenticator({
      ...sources,
      directory: this.#directory,
      hashes: this.#hashes,
      hasStoredUsers: () => this.#hasStoredUsers,
    })
  }

  get state(): AccessState {
    return this.#directory.state
  }

  get anonymous(): Principal | null {
    return this.#sources.password() === '' ? DEFAULT_PRINCIPAL : null
  }

  get #hasStoredUsers(): boolean {
    return this.#sources.clusterVersion() >= ACCESS_VERSION
  }

  /** A node without a password or users has nobody to hold accountable. */
  get #isAudited(): boolean {
    return this.anonymous === null || this.state.revision > 0
  }

  authenticate(user: ByteString, password: ByteString, origin: Origin): Login | Promise<Login> {
    const login = this.#authenticator.authenticate(user, password, origin)
    if (login instanceof Promise) return login.then((result) => this.#auditLogin(user, origin, result))
    return this.#auditLogin(user, origin, login)
  }

  permissionsOf(user: string): Permissions | null {
    return isBuiltInUser(user) ? ROOT_PRINCIPAL.permissions : this.#directory.permissionsOf(user)
  }

  read(): Promise<AccessState> {
    return this.#hasStoredUsers ? this.#directory.read() : Promise.resolve(this.state)
  }

  async change(request: ChangeRequest, plan: Plan): Promise<AccessState> {
    const event = { user: request.principal.name, origin: request.origin, action: request.action }
    let targets: readonly string[] = []
    const recordingPlan: Plan = (state) => {
      const edits = plan(state)
      targets = [...new Set(edits.map(({ kind, name }) => `${kind} ${name}`))]
      return edits
    }
    try {
      const { state, revision } = await this.#inOrder(() => this.#commit(request.principal, recordingPlan))
      if (revision !== null)
        for (const target of targets)
          this.#audit.recordChange({ ...event, target, outcome: 'allowed' }, revision)
      return state
    } catch (error) {
      this.audit({ ...event, target: targets.join(', '), outcome: 'failed' })
      throw error
    }
  }

  subscribe(listener: () => void): () => void {
    return this.#directory.subscribe(listener)
  }

  audit(event: AuditEvent): void {
    if (this.#isAudited) this.#audit.record(event.outcome === 'denied' ? 'denial' : 'action', event)
  }

  /** Takes a state that the local replica has applied. */
  learn(state: AccessState): void {
    this.#directory.learn(state)
  }

  stop(): void {
    this.#directory.stop()
    this.#audit.stop()
  }

  #auditLogin(name: ByteString, origin: Origin, login: Login): Login {
    if (!this.#isAudited) return login
    if (login.kind === 'accepted') {
      this.#audit.record('login', { user: login.principal.name, origin, action: 'login', outcome: 'allowed' })
      return login
    }
    const user = isBuiltInUser(name) || this.#directory.userNamed(name) !== undefined ? name : UNKNOWN_USER
    const outcome = login.kind === 'denied' ? 'denied' : 'failed'
    this.#audit.record('failedLogin', { user, origin, action: 'login', outcome })
    return login
  }

  #inOrder<Result>(job: () => Promise<Result>): Promise<Result> {
    if (this.#pendingChanges >= PENDING_CHANGES_MAX)
      throw storageError('overloaded', {
        message: `the limit is ${PENDING_CHANGES_MAX} waiting changes of users`,
      })
    this.#pendingChanges += 1
    const result = this.#lastChange.then(job)
    const release = (): void => {
      this.#pendingChanges -= 1
    }
    this.#lastChange = result.then(release, release)
    return result
  }

  /** `revision` is the one that the change produced, or null if the plan had no edits. */
  async #commit(principal: Principal, plan: Plan): Promise<{ state: AccessState; revision: number | null }> {
    const resolver = new EditResolver(this.#hashes)
    const wasAdmin = principal.permissions.isAdmin
    await this.#directory.read()
    for (let conflicts = 0; conflicts <= CONFLICTS_MAX; conflicts++) {
      const { state } = this
      // The caller checked the principal against an older revision, perhaps the last before its revocation.
      if (principal.status === 'revoked' || (wasAdmin && !principal.permissions.isAdmin))
        throw storageError('authenticationFailed', { message: `the access of ${principal.name} was revoked` })
      const { edits, next } = await resolver.resolve(state, plan(state))
      if (edits.length === 0) return { state, revision: null }
      // Refuses an oversized record before it reaches the WAL.
      encodeAccess(next)
      const request = randomHex(this.#sources.random, REQUEST_ID_BYTES)
      const reply = await this.#sources.submit({
        kind: 'changeAccess',
        baseRevision: state.revision,
        request,
        edits,
      })
      if (reply.kind === 'accessRefused') throw new AccessRefused(reply.refusal, reply.message)
      assert(reply.kind === 'accessChanged')
      this.learn(reply.state)
      if (reply.outcome === 'unknown') throw storageError('outcomeUnknown')
      if (reply.outcome === 'applied') return { state: reply.state, revision: next.revision }
    }
    throw storageError('overloaded', {
      message: 'other nodes keep changing the users; this change was not applied',
    })
  }
}
