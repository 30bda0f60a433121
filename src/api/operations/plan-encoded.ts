/**
 * Plans an encoded member on the views' thread (docs/internals/design/tables/commit-queue.md#planning). The gateway has authorized
 * and routed the member by its header alone, and a client can write any header. Each statement must therefore match an entry of
 * the header, and stay within the shard and the tenant that the gateway has chosen for that entry.
 *
 * Failure model: returns null for any member that it cannot vouch for. The gateway then decodes the statements, authorizes and plans
 * them itself, and so reports every error in one place.
 */

import assert from 'node:assert/strict'
import { CLUSTER_VERSION_MIN } from '../../base/format-versions.ts'
import { shapeOfOperation } from '../../server/tables/activity/tracked-call.ts'
import { programStatementOf, type RowPlan } from '../../server/tables/statements/row-plan.ts'
import type { PlannedShard } from '../../server/tables/store/shard-attempt.ts'
import { shapeKeyOf } from '../../server/views/query-shape.ts'
import { isLinked } from '../../state/tables/catalog/references.ts'
import type { EncodedMember } from '../../state/tables/executor/encoded-member.ts'
import type { Member } from '../../state/tables/executor/execute-round.ts'
import type { Effect, ProgramStatement, RowOperation } from '../../state/tables/executor/program.ts'
import { decodeByteString, encodeIfPlain } from '../../state/tables/values/value-codec.ts'
import { entryOf } from '../encoded-members.ts'
import { accessOf } from '../write-arguments.ts'
import { requestsOfMember } from './transaction-statements.ts'
import { BY_NAME } from './write-operations.ts'

const NO_NODE = {
  random: { u32: (): never => assert.fail('only the gateway draws the seed of a sample') },
  // Only the gateway knows the cluster version, so it must plan a statement that needs a later one than this.
  clusterVersion: (): number => CLUSTER_VERSION_MIN,
}

/** `shards` are those of the member's frame. */
export function planEncoded({ goal, encoded }: Member, shards: readonly PlannedShard[]): Member | null {
  try {
    return planStatements(goal, encoded as EncodedMember, shards)
  } catch {
    // The gateway plans the member again, and reports the error.
    return null
  }
}

function planStatements(
  goal: Member['goal'],
  { kind, bytes, header, drafts, tenant }: EncodedMember,
  shards: readonly PlannedShard[],
): Member | null {
  const statements: ProgramStatement[] = []
  const outputs: ((effects: readonly Effect[]) => unknown)[] = []
  for (const request of requestsOfMember(BY_NAME, kind, decodeByteString(bytes))) {
    const { name, method, planner, output } = request
    const access = accessOf(method, request.revealsRows)
    const entry = kind === 'transaction' ? entryOf(header, name, access) : statements.length
    if (header[2 * entry] !== name || header[2 * entry + 1] !== access) return null
    if (planner === undefined || request.related !== undefined) return null
    const shard = shards[drafts[entry] as number] as PlannedShard
    const { table } = shard
    // A write may have to check or change the rows of parents and children, whose shards the frame lacks.
    if (method !== 'Query' && isLinked(table)) return null
    // Only the gateway has confirmed its catalog, so only it can tell a dropped partition from a new one.
    if (table.hasDroppedPartitions) return null
    const plan = planner(NO_NODE, table)
    if (!staysIn(plan, shard.number, tenant) || needsKeyGuards(plan)) return null
    statements.push(programStatementOf({ request, table, plan }, [plan.operationIn(shard)]))
    if (kind !== 'transaction') outputs.push((effects) => output?.(table, plan.summarize(effects)))
  }
  if (kind === 'transaction') return { goal, statements }
  // The gateway has not seen the filter of a single write, so it gets the key of its shape for the activity report.
  if (kind === 'write')
    outputs.push(() => shapeKeyOf(shapeOfOperation(statements[0]?.operations[0] as RowOperation)))
  const encodeOutputs: Member['encodeOutputs'] = (effects) =>
    encodeIfPlain(outputs.map((output, at) => output(effects[at] as Effect[]))) ??
    assert.fail('the result of a write is plain data')
  return { goal, statements, encodeOutputs }
}

function staysIn({ shards, shardValues }: RowPlan, number: number, tenant: string | undefined): boolean {
  if (shards.length !== 1 || shards[0] !== number) return false
  return shardValues === null || (shardValues.length === 1 && shardValues[0] === tenant)
}

/** Only the gateway can generate keys, and guard them against those that clients choose (auto-ids.ts). */
function needsKeyGuards({ countNewKeys, sharedKeys, givenKeys = [] }: RowPlan): boolean {
  return (countNewKeys ?? sharedKeys) !== undefined || givenKeys.length > 0
}
