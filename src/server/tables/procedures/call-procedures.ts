/**
 * The gateway's part of a frame of procedure calls (docs/internals/design/tables/procedures.md#the-gateway). It does not know
 * which statements the calls will run. It therefore authorizes all that their procedures declare, and hands the calls to the
 * commit queue with every shard that they can reach.
 *
 * Failure model: as for commit-frame.ts. A receipt records the answers, also those of the calls that fail, so a retry gets them
 * again.
 */

import { isBucketed } from '../../../base/buckets.ts'
import { type ByteString, utf8ToBytes } from '../../../base/bytes.ts'
import { storageError } from '../../../base/errors/errors.ts'
import { FEATURE_VERSIONS } from '../../../base/feature-versions.ts'
import type { ErrorReply } from '../../../state/keys/reply.ts'
import { slotOf } from '../../../state/keys/slot.ts'
import { changedByDelete, isLinked } from '../../../state/tables/catalog/references.ts'
import { crossShardError } from '../../../state/tables/catalog/shard-rule.ts'
import { type Table, type Tables, tableWithId } from '../../../state/tables/catalog/tables.ts'
import { bucketOf } from '../../../state/tables/columns/sharding.ts'
import type {
  BatchOutcome,
  CallAnswer,
  CallBatch,
  CallError,
  ProcedureCall,
} from '../../../state/tables/executor/procedure-calls.ts'
import type { RowOperation } from '../../../state/tables/executor/program.ts'
import { RequestError } from '../../../state/tables/refusals/request-error.ts'
import type { ProcedureInfo } from '../../views/procedure-module.ts'
import type { EndedCall } from '../activity/activity.ts'
import { authorized, isAuthorized } from '../call/authorize.ts'
import type { Call, OfTable } from '../call/call.ts'
import { changeReceipt } from '../call/request-tags.ts'
import { awaitReplacement } from '../commits/await-replacement.ts'
import { fenceTables, recentTargets } from '../commits/former-targets.ts'
import { planAgain } from '../commits/plan-again.ts'
import { resolveStatements } from '../commits/resolve-statements.ts'
import { bindReferences } from '../constraints/define-references.ts'
import {
  type Frame,
  type FrameReply,
  type FrameShard,
  planRevisionOf,
  type Sending,
} from '../frames/frame.ts'
import { answersOfNotes, noteOfAnswers } from '../frames/notes.ts'
import { recordOutcome } from '../frames/shard-steps.ts'
import { commandsOfCalls } from '../queue/called-frame.ts'
import { deliverJobs } from '../queue/commit-jobs.ts'
import { requireLoaded } from '../reads/read-rows.ts'
import { shardNumbers } from '../shards/shard-routing.ts'
import { ShardAttempts } from '../statements/run-statements.ts'
import { allocateKeys, meetNeeds, type Resolved } from './key-estimates.ts'

/** The caller has authorized the queues. Its two functions do the work that needs the library's operations. */
export type CallsRequest = {
  readonly calls: readonly ProcedureCall[]
  /** The procedures that the calls name. */
  readonly procedures: readonly ProcedureInfo[]
  /** The database of the tables, which the caller's connection has chosen. */
  readonly tableDatabase: string
  /** The Redis database of the queues. */
  readonly database: number
  /** Throws if the table lacks one of the declared constraints. */
  readonly checkTable: (catalog: Tables, table: Table, constraints: unknown) => void
  readonly errorOf: (reply: ErrorReply) => CallError
}

/**
 * The answers of the first calls. The others have had no effect, and the handle sends them again. If there is no answer, it must send
 * each call alone, and `routes` tells it where the buckets are.
 */
export type CallsResult = { readonly answers: readonly CallAnswer[]; readonly routes?: readonly number[] }

type RecordCall = (ended: EndedCall) => void

/** A procedure may run any statement on its tables. `UpdateRows` needs only privileges that these need too. */
const METHODS = ['Query', 'Insert', 'Upsert', 'Delete']
/** A round waits this long for the check of its jobs. The time doubles for each attempt, so that a distant queue can answer too. */
const CHECK_MS_MIN = 250

export class ProcedureCaller {
  readonly #call: Call
  readonly #request: CallsRequest
  readonly #receipt: string
  #hadStaleLease = false
  /** The keys that an earlier attempt has lacked, by table ID. Other frames may lower the shared estimate before the next one. */
  readonly #lackedKeys = new Map<number, number>()
  /** The number of rounds that have given up on the check of the jobs. */
  #slowChecks = 0

  constructor(call: Call, request: CallsRequest) {
    this.#call = call
    this.#request = request
    this.#receipt = changeReceipt(call)
  }

  get targets(): OfTable[] {
    const { procedures, tableDatabase: database } = this.#request
    return procedures.flatMap(({ tables }) => tables.map(({ name }) => ({ database, name })))
  }

  run(record: RecordCall): Promise<CallsResult> {
    requireVersion(this.#call)
    return planAgain(this.#call, (sending) => this.#attempt(sending, record))
  }

  /** Every attempt resolves the tables and checks the grants again. Returns null if it must be planned again. */
  async #attempt(sending: Sending, record: RecordCall): Promise<CallsResult | null> {
    const [call, { calls }] = [this.#call, this.#request]
    const requests = this.targets.flatMap((target) => METHODS.map((method) => ({ ...target, method })))
    const catalog = await call.catalog.read()
    const resolved = await resolveStatements(call, catalog, requests, async () => this.#receipt)
    if (resolved === null) return null
    if (resolved.applied !== undefined) {
      if (resolved.applied.note !== '') return this.#recorded([resolved.applied])
      // Only the first table stores a long note.
      const tables = recentTargets(call, catalog, this.targets[0] as OfTable)
      return this.#recorded([(await fenceTables(call, catalog, tables, async () => this.#receipt)) ?? null])
    }
    const procedures = new Map<string, Resolved>()
    let next = -METHODS.length
    for (const info of this.#request.procedures) {
      const tables = info.tables.map(() => resolved.statements[(next += METHODS.length)]?.table as Table)
      if (!(await this.#prepareTables({ info, tables }))) return null
      procedures.set(info.name, { info, tables })
    }

    const queueSlots = this.#request.procedures.flatMap(({ queues }) => queues.map(slotOfQueue))
    if (queueSlots.length > 0) await call.lease.lendTo(call.outbox.awaitSlots(queueSlots, { areSlow: false }))
    const attempts = new ShardAttempts()
    const frame = await this.#frameOf(attempts, procedures, catalog.version)
    const reply = await call.queues.submit(frame, call, sending)
    if (reply.kind === 'repeated') return this.#recorded(reply.receipts)
    if (reply.kind === 'split' || reply.kind === 'keysFailed') return this.#refuse(frame, reply)
    if (reply.kind === 'frozen') return awaitReplacement(call, attempts.all)
    this.#hadStaleLease ||= reply.kind === 'staleLease'
    if (reply.kind !== 'applied') {
      for (const [, id, count] of reply.needs?.generated ?? [])
        this.#lackedKeys.set(id, Math.max(count, this.#lackedKeys.get(id) ?? 0))
      if (reply.slowSlots !== undefined) {
        this.#slowChecks += 1
        await call.lease.lendTo(call.outbox.awaitSlots(reply.slowSlots, { areSlow: true }))
      }
      if (reply.needs !== undefined) await meetNeeds(call, procedures, reply.needs)
      return null
    }

    const { called } = reply.outcomes[0] as { readonly called: BatchOutcome }
    // The rows are committed, so a failure here must not fail the calls. The next frame meets the same needs again.
    await Promise.allSettled([meetNeeds(call, procedures, called.needs)])
    if (reply.appended !== undefined)
      await deliverJobs(call, commandsOfCalls(called, this.#request.database), reply.appended, false)
    for (const [at, [workMs, rowsExamined]] of called.costs.entries()) {
      const { name, tenant } = calls[at] as ProcedureCall
      const [table, answer] = [procedures.get(name)?.tables[0] as Table, called.answers[at] as CallAnswer]
      const shard = tenant === undefined ? 0 : bucketOf(tenant)
      record({ name, table, shard, outcome: outcomeOf(answer), workMs, rowsExamined })
    }
    return { answers: called.answers }
  }

  /** Checks the tables of a procedure. Returns false if a privilege check had to read the catalog and the grants again. */
  async #prepareTables({ info, tables }: Resolved): Promise<boolean> {
    const call = this.#call
    for (const [at, table] of tables.entries()) {
      const { known } = call.catalog
      const constraints = info.tables[at]?.constraints
      if (constraints !== undefined) this.#request.checkTable(known, table, constraints)
      if (!isLinked(table)) continue
      for (const { database, name } of changedByDelete(known, table).flatMap(
        (id) => tableWithId(known, id) ?? [],
      ))
        if (!isAuthorized(call, 'Delete', { database, name }, known))
          return authorized('Delete', async () => false)(call, { database, name })
      await bindReferences(call, table)
    }
    return true
  }

  async #frameOf(
    attempts: ShardAttempts,
    procedures: ReadonlyMap<string, Resolved>,
    catalogVersion: number,
  ): Promise<Frame> {
    const [call, { calls, database }] = [this.#call, this.#request]
    const recording = this.#addShards(attempts, procedures)
    const batch: CallBatch = {
      calls,
      grants: Array.from(procedures.values(), ({ info: { name, tables: declared, queues }, tables }) => ({
        name,
        tables: declared.map((one, at) => [one.name, (tables[at] as Table).id] as const),
        queues,
      })),
      newKeys: await allocateKeys(attempts, procedures, calls, this.#lackedKeys),
      seed: call.random.u32(),
      database,
      readsFences: this.#hadStaleLease,
      checkMsMax: CHECK_MS_MIN * 2 ** this.#slowChecks,
    }
    const receipts = [{ id: this.#receipt, delivery: null, catalogVersion }]
    const withJobs = [...procedures.values()].filter(({ info }) => info.queues.length > 0)
    // The jobs of a tenant go through the outbox of its bucket, so their queues may be in other Raft groups.
    const queues = withJobs.flatMap(({ info, tables }) => (isBucketed(tables[0]?.id ?? 0) ? [] : info.queues))
    const slots = [...new Set(queues.map(slotOfQueue))]
    return {
      kind: 'calls',
      catalogVersion,
      shards: attempts.all.map(
        ({ shard, table, isParent, generatedKeys }): FrameShard => ({
          shard,
          revision: planRevisionOf(table),
          reads: 'rows',
          isParent,
          mayHold: false,
          givenKeys: [],
          generatedKeys,
          receipts: recording.has(shard) ? receipts : [],
        }),
      ),
      members: [{ goal: 'write', statements: [], batch }],
      keys: withJobs.length === 0 ? null : { slots, checks: [], commands: [], jobs: [], tag: null },
      bytes: calls.reduce((sum, { argument }) => sum + argument.length, 0),
    }
  }

  /**
   * Adds the shards that the calls can reach, and returns those that get the receipt. A retry may write other tables, and any table
   * may be dropped before it. So every declared table gets the receipt, in the shards that its first call can reach.
   */
  #addShards(attempts: ShardAttempts, procedures: ReadonlyMap<string, Resolved>): Set<ByteString> {
    const call = this.#call
    const added = new Set<string>()
    const recording = new Set<ByteString>()
    const covered = new Set<number>()
    for (const one of this.#request.calls) {
      const key = one.tenant === undefined ? one.name : `${bucketOf(one.tenant)}\0${one.name}`
      if (added.has(key)) continue
      added.add(key)
      const { tables } = procedures.get(one.name) as Resolved
      requireTenant(one, tables)
      const own = tables.flatMap((table) =>
        (one.tenant === undefined ? shardNumbers(table) : [bucketOf(one.tenant)]).map((number) =>
          attempts.on(call, table, number),
        ),
      )
      for (const { shard, table } of own) if (!covered.has(table.id)) recording.add(shard)
      for (const { id } of tables) covered.add(id)
      if (call.crossSlotCalls.isObserving && one.tenant === undefined)
        call.crossSlotCalls.observe(own.map(({ table, shard }) => ({ table: table.name, shard })))
    }
    // A call may assign any field and delete any row, so it can reach all the parents and children that such statements can.
    const operations = attempts.all.flatMap(({ draft }) => [
      { kind: 'merge', draft },
      { kind: 'delete', draft },
    ])
    attempts.link({ goal: 'write', statements: [{ operations: operations as RowOperation[] }] })
    for (const { table } of attempts.all) requireLoaded(table)
    return recording
  }

  /**
   * Answers a frame that has written nothing, because it spans Raft groups or one of its job commands has failed. The receipt keeps a
   * delayed attempt from applying, and reveals an earlier one.
   */
  async #refuse(
    { shards }: Frame,
    reply: Extract<FrameReply, { readonly kind: 'split' | 'keysFailed' }>,
  ): Promise<CallsResult> {
    const [{ router }, { calls }] = [this.#call, this.#request]
    const answers = calls.length > 1 ? [] : [this.#failureOf(reply)]
    const earlier = await recordOutcome(this.#call, shards, noteOfAnswers(answers))
    return earlier.length === 0 ? { answers, routes: router.bucketRoutes() } : this.#recorded(earlier)
  }

  #failureOf(reply: Extract<FrameReply, { readonly kind: 'split' | 'keysFailed' }>): CallAnswer {
    if (reply.kind === 'split') {
      const { name: code, message, hint } = storageError('crossGroup')
      return { error: { name: 'HoldfastError', code, message, hint } }
    }
    const { failure } = reply
    const error = this.#request.errorOf('error' in failure ? failure.error : (failure as ErrorReply))
    return { error, completed: this.#request.calls[0]?.jobs?.map((_, at) => at) ?? [] }
  }

  #recorded(receipts: readonly ({ readonly note: string } | null)[]): CallsResult {
    return { answers: answersOfNotes(receipts.map((receipt) => receipt?.note ?? '')) }
  }
}

function slotOfQueue(queue: string): number {
  return slotOf(utf8ToBytes(queue))
}

function outcomeOf(answer: CallAnswer): EndedCall['outcome'] {
  const error = typeof answer === 'string' ? undefined : answer.error
  return error === undefined ? 'success' : error.code === 'procedureFailed' ? 'stopped' : 'error'
}

function requireVersion({ clusterVersion }: Call): void {
  if (clusterVersion() >= FEATURE_VERSIONS.procedures) return
  throw storageError('clusterVersionTooLow', {
    message: `procedures need cluster version ${FEATURE_VERSIONS.procedures}, but the cluster has ${clusterVersion()}`,
  })
}

function requireTenant({ name, tenant }: ProcedureCall, tables: readonly Table[]): void {
  const error = crossShardError(tables.map((table) => ({ table, shardValues: [] })))
  if (error !== null) throw error
  const isSharded = isBucketed(tables[0]?.id ?? 0)
  if (isSharded === (tenant !== undefined)) return
  throw new RequestError(
    'parameterInvalid',
    isSharded
      ? `the tables of procedure '${name}' are sharded, so its call needs the option tenant`
      : `the tables of procedure '${name}' are not sharded, so its call takes no tenant`,
  )
}
