/**
 * An administrator grants a tenant access to a collection, renames or drops it, and reuses each freed name for another
 * collection. The tenant keeps requesting those names from random nodes. No node may show the tenant the other collection,
 * or deny access to the tenant's own.
 *
 * Each round has its own names and ends at the first unknown outcome, so a change that applies late cannot affect a check.
 */

import assert from 'node:assert/strict'
import { StorageError } from '../../src/base/errors/errors.ts'
import { FEATURE_VERSIONS } from '../../src/base/feature-versions.ts'
import { type Clock, sleep } from '../../src/env/clock.ts'
import type { AccessEdit } from '../../src/state/auth/edits.ts'
import { type AccessState, findNamed } from '../../src/state/auth/model.ts'
import { isBug } from '../checkers/broken-assertions.ts'
import { DENIED, type MilvusAnswer, MilvusClient } from '../cluster/milvus-client.ts'
import type { SimCluster } from '../cluster/sim-cluster.ts'
import type { SimNode } from '../cluster/sim-node.ts'
import { createSimClock } from '../world/clock.ts'
import type { SimRandom } from '../world/random.ts'
import { createRequest } from './rows/row-messages.ts'

const TENANT = 'tenant'
const ORIGIN = { protocol: 'milvus', address: '' } as const
const SHAPE = { shardCount: 1, isKeyed: false, isAutoId: false }
const TIMEOUT_MS = 4_000
const ROUND_PAUSE_MS_MAX = 6_000
const PROBE_PAUSE_MS_MAX = 400

type Name = { readonly db_name: string; readonly collection_name: string }
type Described = { readonly schema: { readonly description: string } }

export class TenantClients {
  readonly done: Promise<unknown>
  /** The number of completed rounds. */
  completed = 0
  readonly #nodes: readonly SimNode[]
  readonly #clock: Clock
  readonly #random: SimRandom
  readonly #root: MilvusClient
  readonly #tenant: MilvusClient
  /** The names that the tenant has been granted in the latest round. */
  #names: Name[] = []
  #isStopping = false

  constructor({ nodes, scheduler, random }: SimCluster) {
    this.#nodes = nodes
    this.#clock = createSimClock(scheduler)
    this.#random = random.fork('tenant clients')
    this.#root = new MilvusClient(this.#clock, this.#random.fork('root'), TIMEOUT_MS)
    this.#tenant = new MilvusClient(this.#clock, this.#random.fork('tenant'), TIMEOUT_MS, `${TENANT}:`)
    this.done = Promise.all([this.#administer(), this.#probe()])
  }

  stop(): void {
    this.#isStopping = true
  }

  async #administer(): Promise<void> {
    for (let round = 1; !this.#isStopping; round++) {
      const isBound = this.#nodes.some(
        ({ running }) => (running?.status().upgrade?.clusterVersion ?? 0) >= FEATURE_VERSIONS.boundGrants,
      )
      if (isBound && (await this.#round(`tenant_${round}`))) this.completed += 1
      await sleep(this.#clock, this.#random.next() * ROUND_PAUSE_MS_MAX)
    }
  }

  /** False if a step was refused or got no reply. */
  async #round(name: string): Promise<boolean> {
    const first = { db_name: 'default', collection_name: name }
    if (!(await this.#create(first, TENANT)) || !(await this.#grant(first))) return false
    this.#names = [first]
    let last = first
    if (this.#random.chance(0.7)) {
      last = { db_name: this.#random.chance(0.3) ? name : 'default', collection_name: `${name}_moved` }
      if (!(await this.#move(first, last))) return false
      this.#names.push(last)
      if (!(await this.#reuse(first))) return false
    }
    for (const node of this.#nodes) {
      const answer = await this.#describe(node, last)
      assert(answer !== DENIED, `${node.host} denies the tenant its own collection ${last.collection_name}`)
    }
    if (!(await this.#change('DropCollection', last)) || !(await this.#reuse(last))) return false
    for (const one of this.#names) if (!(await this.#change('DropCollection', one))) return false
    return last.db_name === 'default' || this.#change('DropDatabase', { db_name: last.db_name })
  }

  async #move(from: Name, to: Name): Promise<boolean> {
    const { db_name } = to
    if (db_name !== from.db_name && !(await this.#change('CreateDatabase', { db_name, properties: [] })))
      return false
    const names = { oldName: from.collection_name, newName: to.collection_name }
    return this.#change('RenameCollection', { db_name: from.db_name, newDBName: db_name, ...names })
  }

  /** Reuses the name for another owner's collection. The tenant then immediately requests that name from every node. */
  async #reuse(name: Name): Promise<boolean> {
    if (!(await this.#create(name, 'another owner'))) return false
    await Promise.all(this.#nodes.map((node) => this.#describe(node, name)))
    return true
  }

  async #probe(): Promise<void> {
    while (!this.#isStopping) {
      if (this.#names.length > 0)
        await this.#describe(this.#random.pick(this.#nodes), this.#random.pick(this.#names))
      await sleep(this.#clock, this.#random.next() * PROBE_PAUSE_MS_MAX)
    }
  }

  /**
   * Describes the collection as the tenant. Returns null if the node has not loaded the users yet, because a node without a
   * password would then treat any user name as root.
   */
  async #describe(node: SimNode, name: Name): Promise<MilvusAnswer<string> | null> {
    if (this.#isStopping || (node.running?.access.state.users.length ?? 0) === 0) return null
    const request = { ...name, collectionID: '0' }
    const ownerOf = ({ schema }: Described): string => schema.description
    const answer = await this.#tenant.call(node, 'DescribeCollection', request, ownerOf)
    assert(
      answer.kind !== 'done' || answer.reply === TENANT,
      `${node.host} shows the tenant the collection ${name.collection_name} of another owner`,
    )
    return answer
  }

  #create(name: Name, owner: string): Promise<boolean> {
    const request = createRequest(name.collection_name, SHAPE) as Described
    const schema = { ...request.schema, description: owner }
    return this.#change('CreateCollection', { ...request, ...name, schema })
  }

  async #change(method: string, request: object): Promise<boolean> {
    if (this.#isStopping) return false
    return (
      (await this.#root.call(this.#random.pick(this.#nodes), method, request, () => null)).kind === 'done'
    )
  }

  #grant(name: Name): Promise<boolean> {
    const { running, clock: process } = this.#random.pick(this.#nodes)
    if (running === null || process === null || this.#isStopping) return Promise.resolve(false)
    const { access } = running
    const request = { principal: access.system, origin: ORIGIN, action: 'grant' }
    return new Promise((resolve, reject) => {
      const timeout = this.#clock.setTimer(TIMEOUT_MS, () => resolve(false))
      process.setTimer(0, () => {
        void access
          .change(request, (state) => editsOf(state, name))
          .then(
            () => resolve(process.state !== 'killed'),
            (error: Error) =>
              error instanceof StorageError && !isBug(error) ? resolve(false) : reject(error),
          )
          .finally(() => timeout.cancel())
      })
    })
  }
}

function editsOf({ roles }: AccessState, { db_name, collection_name }: Name): readonly AccessEdit[] {
  const scope = { objectType: 'Collection', database: db_name, objectName: collection_name }
  const grants = [
    ...(findNamed(roles, TENANT)?.grants ?? []),
    { ...scope, privilege: 'Query', grantor: 'root' },
  ]
  return [
    { kind: 'putRole', name: TENANT, grants },
    { kind: 'putUser', name: TENANT, isEnabled: true, passwords: [{ kind: 'nopass' }], roles: [TENANT] },
  ]
}
