import assert from 'node:assert/strict'
import { test } from 'node:test'
import { checkTransactions, type Member, type Statement, type Transaction } from './transaction-oracle.ts'

type Step = readonly [Statement, result: unknown]

const member = (id: number, email: string | null = null): Member => ({ id, serial: id, team: 0, email })
const insert = (row: Member): Step => [{ kind: 'insert', table: 0, row, onConflict: 'replace' }, [row.id]]
const absent = (id: number): Step => [{ kind: 'query', table: 0, where: { id } }, []]
const count = (result: number): Step => [{ kind: 'count', table: 0, where: { team: 0 } }, result]
const increment: Step = [{ kind: 'incrementKey', key: 0 }, 1]

function ran(steps: readonly Step[], rest: Partial<Transaction> = {}): Transaction {
  const [statements, results] = [steps.map(([statement]) => statement), steps.map(([, result]) => result)]
  return { statements, results, startedAt: 1, endedAt: 2, outcome: 'committed', ...rest }
}

test('the transaction oracle accepts a serial history, and names each anomaly', () => {
  const first = ran([absent(2), increment, insert(member(1, 'a'))])
  const check = (second: Transaction, order: number[]): void =>
    checkTransactions([first, second], order, { tables: [[member(1, 'a')]], keys: [1] })
  const later = { startedAt: 3, endedAt: 4 }
  check(ran([count(1)]), [0, 1])
  check(ran([count(0)], { outcome: 'observed' }), [0])
  check(ran([insert(member(2, 'a'))], { outcome: 'uniqueViolation' }), [0])
  check(ran([increment], { outcome: 'unknown' }), [0])
  const anomalies: [Transaction, number[], RegExp][] = [
    [ran([increment]), [0, 1], /lost update/],
    [ran([absent(1), insert(member(2))]), [0, 1], /write skew/],
    [ran([count(0), insert(member(3))]), [0, 1], /phantom/],
    [ran([insert(member(3, 'a'))]), [0, 1], /duplicate/],
    [ran([insert(member(3))]), [0, 1], /stored data differs/],
    [ran([absent(1), count(1)], { outcome: 'observed' }), [0], /read skew/],
    [ran([count(0)], { outcome: 'observed', ...later }), [0], /read skew/],
    [ran([insert(member(2))], { outcome: 'uniqueViolation' }), [0], /false uniqueViolation/],
    [ran([], { outcome: 'refused' }), [0, 1], /ended as refused/],
    [ran([], later), [1, 0], /started later/],
    [ran([]), [0, 1, 1], /twice/],
    [ran([]), [0], /was lost/],
  ]
  for (const [second, order, message] of anomalies) assert.throws(() => check(second, order), message)
})
