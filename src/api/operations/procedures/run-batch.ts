/**
 * Runs the calls of a frame one after another (docs/internals/design/tables/procedures.md#execution). They share one draft for each
 * shard, so a call reads the rows of those before it without a copy. A call that fails is rolled back to a savepoint.
 *
 * Failure model: the error of a call becomes its answer. An error of the node ends the round, and the commit queue then runs each
 * frame alone.
 */

import type { Task } from '../../../state/tables/common/task.ts'
import { rollBack } from '../../../state/tables/executor/execute.ts'
import type {
  BatchOutcome,
  CallAnswer,
  ProcedureCall,
} from '../../../state/tables/executor/procedure-calls.ts'
import { type BatchParts, BatchScope } from './batch-scope.ts'
import { CallRun } from './call-run.ts'

/** A frame starts no further call after its round has run this long, because the round delays all writers of its tables. */
const ROUND_MS_MAX = 250
/** A frame also ends once its results have this size, which bounds the note in its receipt. */
const RESULT_BYTES_MAX = 1024 * 1024

export function* runBatch(parts: BatchParts): Task<BatchOutcome> {
  const { host, batch, drafts, round } = parts
  const scope = new BatchScope(parts)
  const runs: CallRun[] = []
  const answers: CallAnswer[] = []
  try {
    let resultBytes = 0
    while (runs.length < batch.calls.length && resultBytes <= RESULT_BYTES_MAX) {
      if (runs.length > 0 && round.elapsedMs() > ROUND_MS_MAX) break
      const run = new CallRun(parts, scope, batch.calls[runs.length] as ProcedureCall)
      runs.push(run)
      const answer = yield* run.execute()
      if (answer === null) break
      answers.push(answer)
      resultBytes += (typeof answer === 'string' ? answer : (answer.result ?? '')).length
    }

    // The runtime reports a rejection as unhandled only after all calls have run. The calls after its owner have seen that call's
    // rows, so they are rolled back with it.
    host.awaitRejections()
    yield
    const failed = runs.findIndex(({ lateError }) => lateError !== null)
    const late = runs[failed]
    if (late?.lateError) {
      rollBack(drafts, late.savepoint)
      answers.splice(failed, answers.length, { error: late.lateError })
    }
    const kept = runs.slice(0, late === undefined ? answers.length : failed)
    return {
      answers,
      costs: runs.slice(0, answers.length).map(({ cost }) => cost),
      commands: kept.flatMap(({ commands }, call) => commands.map((args) => [call, args] as const)),
      givenKeys: kept.flatMap(({ givenKeys }) => givenKeys),
      needs: scope.needs,
    }
  } finally {
    for (const run of runs) run.release()
  }
}
