/**
 * An exact model of the users at every revision. Each change also appends its ID to a journal inside the replicated state,
 * so any observed state lists the changes that produced it, in order.
 */
import assert from 'node:assert/strict'
import type { Permissions } from '../../src/state/auth/access.ts'
import { type AccessEdit, passwordDigest } from '../../src/state/auth/edits.ts'
import { type AccessState, findNamed } from '../../src/state/auth/model.ts'

const JOURNAL_ROLE = 'journal'

export const CHANGE_KINDS = ['enable', 'enable', 'rotate', 'restrict', 'disable', 'delete'] as const
export type UserChange = {
  readonly id: number
  readonly kind: (typeof CHANGE_KINDS)[number]
  readonly user: string
}

type ModelUser = {
  readonly isEnabled: boolean
  readonly password: string | null
  readonly rules: readonly string[]
  /** The revision that created or last disabled the user. */
  readonly since: number
}
type Model = ReadonlyMap<string, ModelUser>

/** The edits that apply a change to the real state. */
export function editsOf(state: AccessState, change: UserChange): readonly AccessEdit[] {
  const entry = { objectType: '', objectName: String(change.id), database: '', privilege: '', grantor: '' }
  const grants = [...(findNamed(state.roles, JOURNAL_ROLE)?.grants ?? []), entry]
  return [{ kind: 'putRole', name: JOURNAL_ROLE, grants }, userEdit(change)]
}

function userEdit({ id, kind, user: name }: UserChange): AccessEdit {
  if (kind === 'delete') return { kind: 'deleteUser', name }
  if (kind === 'disable') return { kind: 'putUser', name, isEnabled: false }
  if (kind === 'restrict') return { kind: 'putUser', name, redisRules: [`~${id}`] }
  const passwords = [{ kind: 'reset' }, { kind: 'add', sha256: passwordDigest(`secret-${id}`) }] as const
  return { kind: 'putUser', name, passwords, ...(kind === 'enable' ? { isEnabled: true } : {}) }
}

function modelAfter(before: Model, { id, kind, user }: UserChange, revision: number): Model {
  const model = new Map(before)
  const old = before.get(user) ?? { isEnabled: false, password: null, rules: [], since: revision }
  if (kind === 'delete') model.delete(user)
  else if (kind === 'restrict') model.set(user, { ...old, rules: [`~${id}`] })
  else if (kind === 'disable')
    model.set(user, { ...old, isEnabled: false, since: old.isEnabled ? revision : old.since })
  else model.set(user, { ...old, isEnabled: old.isEnabled || kind === 'enable', password: `secret-${id}` })
  return model
}

export class AccessOracle {
  readonly #changes: UserChange[] = []
  readonly #refused = new Set<number>()
  readonly #journal: number[] = []
  /** The expected users, indexed by revision. */
  readonly #models: Model[] = [new Map()]
  readonly #acknowledged: { readonly atMs: number; readonly revision: number }[] = []
  readonly #observed = new WeakSet<AccessState>()

  get revision(): number {
    return this.#journal.length
  }

  invoke(kind: UserChange['kind'], user: string): UserChange {
    const change = { id: this.#changes.length, kind, user }
    this.#changes.push(change)
    return change
  }

  acknowledge({ id }: UserChange, state: AccessState, atMs: number): void {
    this.observe(state)
    const revision = this.#journal.indexOf(id) + 1
    assert(revision > 0 && revision <= state.revision, `the acknowledged user change ${id} is missing`)
    this.#acknowledged.push({ atMs, revision })
  }

  /** Records that the change failed with an error which guarantees that it was not applied. */
  refuse({ id }: UserChange): void {
    assert(!this.#journal.includes(id), `user change ${id} was applied, but reported as refused`)
    this.#refused.add(id)
  }

  /** The highest revision whose change was acknowledged before `timeMs`. */
  acknowledgedBefore(timeMs: number): number {
    return this.#acknowledged.reduce(
      (most, { atMs, revision }) => (atMs < timeMs ? Math.max(most, revision) : most),
      0,
    )
  }

  /** Checks that the state's journal agrees with every journal observed so far, and that its users match the model. */
  observe(state: AccessState): void {
    if (this.#observed.has(state)) return
    this.#observed.add(state)
    const ids = (findNamed(state.roles, JOURNAL_ROLE)?.grants ?? []).map(({ objectName }) =>
      Number(objectName),
    )
    assert.equal(ids.length, state.revision, 'a user change was lost or partly applied')
    for (const [at, id] of ids.entries()) {
      if (at < this.#journal.length) assert.equal(id, this.#journal[at], `user revision ${at + 1} diverged`)
      else this.#append(id)
    }
    const expected = [...this.#modelAt(state.revision)].map(([name, user]) =>
      [name, user.isEnabled, user.rules].join(),
    )
    const actual = state.users.map(({ name, isEnabled, redisRules }) => [name, isEnabled, redisRules].join())
    assert.deepEqual(actual, expected.sort(), `user revision ${state.revision} differs from the model`)
  }

  passwordAt(revision: number, user: string): string | null {
    return this.#modelAt(revision).get(user)?.password ?? null
  }

  accepts(revision: number, user: string, password: string): boolean {
    const found = this.#modelAt(revision).get(user)
    return found?.isEnabled === true && found.password === password
  }

  /** Whether a session that began at revision `from` must have ended by revision `to`. */
  isRevoked(user: string, from: number, to: number): boolean {
    return this.#modelAt(to).get(user)?.since !== this.#modelAt(from).get(user)?.since
  }

  checkPermissions(revision: number, user: string, { redisRules }: Permissions): void {
    assert.deepEqual(
      redisRules,
      this.#modelAt(revision).get(user)?.rules,
      `a session of ${user} has stale rules`,
    )
  }

  #append(id: number): void {
    assert(!this.#journal.includes(id), `user change ${id} was applied twice`)
    assert(!this.#refused.has(id), `user change ${id} was reported as refused, but applied`)
    const change = this.#changes[id] ?? assert.fail(`no client made user change ${id}`)
    const before = this.#modelAt(this.revision)
    this.#journal.push(id)
    this.#models.push(modelAfter(before, change, this.revision))
  }

  #modelAt(revision: number): Model {
    return this.#models[revision] ?? assert.fail(`user revision ${revision} was never observed`)
  }
}
