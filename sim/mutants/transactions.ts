/** One bug for each guard of transactions and constraints, and the bugs that the model test of rows must find. */
import { edit, type Mutant } from './mutant.ts'
import { bug as scripted } from './scripted.ts'

const DRAFT = 'src/state/tables/executor/draft.ts'
const READ_SET = 'src/state/tables/executor/read-set.ts'
const EXECUTE = 'src/state/tables/executor/execute.ts'
const GUARDS = 'src/state/tables/shard/guarded-write.ts'

/** The prefix of the name selects the simulation. */
function bug(
  name: `${'transactions' | 'interference' | 'rows'}-${string}`,
  source: string,
  ...change: Parameters<typeof edit>
): Mutant {
  return { name, source, edits: [edit(...change)], extra: 'library' }
}

export const TRANSACTION_MUTANTS: readonly Mutant[] = [
  bug(
    'transactions-aggregate-omits-own-rows',
    "an aggregate sees its transaction's rows",
    DRAFT,
    '[stored, blockOfCells(table, own, fields)]',
    '[stored]',
  ),
  bug(
    'transactions-aggregate-unchecked',
    'a commit compares the result of an aggregate',
    'src/state/tables/executor/digest.ts',
    'put(toWideJson(groups))',
    'void groups',
  ),
  bug(
    'interference-staged-result-unchecked',
    'a commit compares the result of a staged write with its prediction',
    EXECUTE,
    "if (typeof expected === 'string')",
    "if (typeof expected === 'number') return true\nelse",
  ),
  bug(
    'transactions-stale-result-commits',
    'a commit compares the result of each statement with what the callback saw',
    EXECUTE,
    'isStale = true',
    'void statement',
  ),
  bug(
    'transactions-read-row-unwatched',
    'a transaction conflicts with a change to a row that its filter matched',
    DRAFT,
    'this.#keys.push(valuesIn(rows, key))',
    'if (query.limit === COUNTED_KEYS_MAX) this.#keys.push(valuesIn(rows, key))',
  ),
  bug(
    'transactions-counted-row-unwatched',
    'a transaction conflicts with a change to a row that it counted',
    DRAFT,
    'this.#keys.push(valuesIn(rows, key))',
    'if (query.limit !== COUNTED_KEYS_MAX) this.#keys.push(valuesIn(rows, key))',
  ),
  bug(
    'transactions-equality-unwatched',
    'a filter with an equality conflicts with a new row that has the value',
    READ_SET,
    'this.add(watch, target)',
    'void watch',
  ),
  bug(
    'transactions-range-unwatched',
    'a filter without an equality conflicts with every write',
    READ_SET,
    'if (required === null) this.#unbounded.add(target)',
    '',
  ),
  bug(
    'transactions-read-shard-unchecked',
    'a shard checks its watches even if the transaction writes nothing to it',
    GUARDS,
    'isAppending || (earlier === null && watches !== undefined)',
    'isAppending',
  ),
  bug(
    'transactions-key-unchecked',
    'a commit checks the revision of each key that the transaction read',
    'src/library/transactions/transaction-keys.ts',
    'this.#commit.check(key, revision)',
    '',
  ),
  bug(
    'transactions-rejection-in-doubt',
    'a retry after a lost reply reports the recorded uniqueViolation',
    'src/api/wire/serve-calls.ts',
    'error instanceof Rejection',
    'false',
  ),
  bug(
    'transactions-unique-unprobed',
    'a write looks its unique values up in the stored rows',
    'src/state/tables/executor/unique-rows.ts',
    'requireDistinct(table, rivals.concat(rows), rule)',
    'requireDistinct(table, rows, rule)',
  ),
  scripted(
    'transactions-unique-unwatched',
    'a hold covers the unique values that its transaction has looked up',
    'src/state/tables/executor/unique-rows.ts',
    'watch(draft, rows, rule)',
    '',
  ),
  bug(
    'transactions-constraint-unfenced',
    'a shard refuses rows that were planned without its newest constraint',
    GUARDS,
    'constraintRevision < fence.revision',
    'false',
  ),
  bug(
    'transactions-constraint-unvalidated',
    'a new constraint is checked against the existing rows',
    'src/server/tables/constraints/define-constraints.ts',
    'await validate(call, table, number, rule).catch(asRejection)',
    'null',
  ),
  scripted(
    'transactions-predicate-unchecked',
    'the hold on a range delays a new row inside it',
    'src/state/tables/shard/predicates.ts',
    'of reads.predicates)',
    'of [])',
  ),
  bug(
    'transactions-turn-never-expires',
    'a stuck callback loses its turn',
    'src/library/transactions/turn-taker.ts',
    'setTimer(leaseMs, () => this.release())',
    'setTimer(leaseMs, () => {})',
  ),
  bug(
    'transactions-unawaited-work-dropped',
    'a commit waits for the functions that its callback did not await',
    'src/library/transactions/callback-run.ts',
    'await this.#drain()',
    '',
  ),
  bug(
    'transactions-unawaited-pause-ignored',
    'a commit waits for an unawaited function between its calls',
    'src/library/transactions/callback-run.ts',
    'if (!HAS_PROMISE_HOOKS) return',
    'return',
  ),
  bug(
    'transactions-unawaited-failure-ignored',
    'a failed unawaited call aborts its transaction',
    'src/library/transactions/callback-run.ts',
    'if (failure !== undefined) throw failure.error',
    '',
  ),
  bug(
    'transactions-snapshot-taken-late',
    'a snapshot captures a view before its next write',
    'src/server/views/view-host.ts',
    'this.pins.capture(shard, view)',
    '',
  ),
  bug(
    'transactions-snapshot-uses-current-keys',
    'a snapshot does not use the current positions of primary keys',
    'src/state/tables/view/shard-read.ts',
    'pinned.length === segments.length &&',
    'true ||',
  ),
  bug(
    'rows-update-erases-new-field',
    'a write keeps a field that was added after it began',
    'src/server/tables/frames/frame.ts',
    ' ${nextFieldId}',
    '',
  ),
  bug(
    'rows-generated-id-overwrites',
    'a generated ID never names an existing row',
    'src/server/tables/statements/auto-ids.ts',
    'attempt.givenKeys.push(...rangesOf(givenKeys))',
    'void givenKeys',
  ),
  bug(
    'rows-id-wraps',
    'an integer beyond 64 bits equals no Int64',
    'src/state/tables/filter/compile-comparison.ts',
    ' && fitsInt64(BigInt(value))',
    '',
  ),
]
