/** A procedure call applies exactly once, and returns the result of that execution, although replies, leaders and slots are lost or move. */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { ServiceClient } from '../../../src/api/operations/service-client.ts'
import { type Database, increment, type Job, procedure } from '../../../src/connect.ts'
import { ShardRouter } from '../../../src/server/tables/shards/shard-router.ts'
import { slotOf } from '../../../src/state/keys/slot.ts'
import type { CommitCounts } from '../../cluster/commit-watch.ts'
import { waitingJobs } from '../../library/application.ts'
import { DATA, delayPeers, moveLeader, nodeAt, place, STABLE, watchCommits } from '../queue/queue-scenario.ts'
import { type ConnectScenario, runConnected } from './connect-scenario.ts'
import { intercept } from './intercept.ts'
import { beforeProposal } from './proposals.ts'

const ACCOUNTS = { hashTag: 'bank', schema: { cents: 'integer' }, unique: ['cents'] } as const
const MAIL = '{bank}mail'
const SLOT = String(slotOf(MAIL))
const STORED_BYTES_MAX = 2 ** 20
const BANK = { tables: { accounts: ACCOUNTS } } as const

/** Writes before it checks. Returns the new balance. */
const withdraw = procedure(BANK, async (tx, cents: number) => {
  const account = await tx.table('accounts').updateOne({ id: 1 }, { cents: increment(-cents) })
  if (account.cents < 0) throw Object.assign(new Error('the account is short'), { code: 'short' })
  return account.cents
})

const withdrawAndMail = procedure({ ...BANK, queues: [MAIL] }, async (tx, cents: number) => {
  const account = await tx.table('accounts').updateOne({ id: 1 }, { cents: increment(-cents) })
  tx.enqueue(MAIL, account.cents)
  return account.cents
})

/** Costs one cent. */
const buyText = procedure(BANK, async (tx, length: number) => {
  await tx.table('accounts').update([1], { cents: increment(-1) })
  return 'x'.repeat(length)
})

/** Completes its job, and then ends as the job's data says. */
const complete = procedure({ ...BANK, queues: [MAIL] }, async (tx, job: Job<string>) => {
  tx.complete(job)
  if (job.data === 'violates') await tx.table('accounts').upsert([{ id: 2, cents: 10 }])
  if (job.data === 'throws') throw Object.assign(new Error('on purpose'), { code: 'thrown' })
  return job.data === 'returns a function' ? () => {} : null
})

const procedures = { withdraw, withdrawAndMail, buyText, complete }

type Bank = ConnectScenario & {
  /** A handle of n3, which forwards its calls to the leader n1. */
  readonly db: Database<typeof procedures>
  readonly counts: CommitCounts
  /** These two use a handle of n2. */
  readonly balance: () => Promise<number>
  readonly deposit: (cents: number) => Promise<unknown>
  /** Loses the reply to the next frame, after `action` has run. */
  readonly loseReply: (action?: () => Promise<unknown>) => void
}

const codeOf = (error: { code: string }): string => error.code

/** The account has 10 cents, and its slot is in group 1. */
function scenario(title: string, script: (bank: Bank, t: TestContext) => Promise<void>): void {
  test(title, (t) =>
    runConnected({ seed: title, nodes: 3, node: STABLE, procedures }, async (connected) => {
      await place(connected, 'ADDGROUP')
      await moveLeader(connected, DATA, 'n1')
      const accounts = await (await connected.connect('n2')).tables.create('accounts', ACCOUNTS)
      await accounts.insert([{ id: 1, cents: 10 }])
      const bank: Bank = {
        ...connected,
        db: await connected.connect('n3'),
        counts: watchCommits(t),
        balance: async () => (await accounts.getOne({ id: 1 })).cents,
        deposit: (cents) => accounts.update([1], { cents: increment(cents) }),
        loseReply: (action) =>
          intercept(t, [ServiceClient.prototype, 'callProcedures'], async (proceed) => {
            const result = await proceed()
            await action?.()
            connected.loseNextReply()
            return result
          }),
      }
      await script(bank, t)
    }),
  )
}

scenario('a lost reply gets the stored result, although the rows have changed since', async (bank) => {
  bank.loseReply(() => bank.deposit(100))
  assert.equal(await bank.db.procedures.call('withdraw', 3), 7)
  assert.deepEqual([await bank.balance(), bank.counts.storedAnswers], [107, 1])
})

scenario('a lost reply gets the stored error, although the call would now succeed', async (bank) => {
  bank.loseReply(() => bank.deposit(100))
  assert.equal(await bank.db.procedures.call('withdraw', 11).catch(codeOf), 'short')
  assert.deepEqual([await bank.balance(), bank.counts.storedAnswers], [110, 1])
})

scenario('a call that throws is rolled back between the calls of its frame', async (bank) => {
  const calls = [4, 7, 6].map((cents) => bank.db.procedures.call('withdraw', cents).catch(codeOf))
  assert.deepEqual(await Promise.all(calls), [6, 'short', 0])
  assert.deepEqual([bank.counts.frames, await bank.balance()], [1, 0])
})

scenario('a result above the stored size is lost alone, and its call applies once', async (bank) => {
  const own = bank.db.procedures
  // The limit includes the few bytes that encode the type and length.
  const fitting = STORED_BYTES_MAX - 16
  bank.loseReply()
  assert.equal((await own.call('buyText', fitting)).length, fitting)
  bank.loseReply()
  const calls = [own.call('withdraw', 1), own.call('buyText', STORED_BYTES_MAX + 1), own.call('withdraw', 1)]
  assert.deepEqual(await Promise.all(calls.map((one) => one.catch(codeOf))), [8, 'outcomeUnknown', 6])
  await assert.rejects(calls[1] as Promise<unknown>, { message: /the call was applied/ })
  assert.equal(await bank.balance(), 6)
})

scenario(
  'a job is retried if the call that completes it fails to commit, although its handler returns',
  async (bank) => {
    const mail = bank.db.queues.get<string>(MAIL)
    const ends: Record<string, unknown[]> = { violates: [], 'returns a function': [], throws: [] }
    for (const data of Object.keys(ends)) await mail.add(data, { maxAttempts: 2 })
    const handle = async (job: Job<string>): Promise<void> => {
      ends[job.data]?.push(await bank.db.procedures.call('complete', job).catch(codeOf))
    }
    const worker = mail.work(handle, { backoffMs: () => 0, onError: () => {} })
    await bank.wait(3_000)
    await worker.stop()
    assert.deepEqual(ends, {
      violates: ['uniqueViolation', 'uniqueViolation'],
      'returns a function': ['procedureFailed', 'procedureFailed'],
      // The handler has caught the procedure's own error, as it could that of a transaction's callback.
      throws: ['thrown'],
    })
  },
)

const CHANGES: Readonly<Record<string, (bank: Bank) => Promise<void>>> = {
  'the leader changes': (bank) => moveLeader(bank, DATA, 'n2'),
  'the slot moves': (bank) => place(bank, 'MOVE', SLOT, SLOT, '2'),
}

for (const [change, apply] of Object.entries(CHANGES)) {
  for (const [cents, deposited, outcome, balance] of [
    [6, -5, 'short', 5],
    [11, 5, 4, 4],
  ] as const)
    scenario(
      `a call that has ${outcome === 'short' ? 'returned' : 'thrown'} runs again on the new rows if ${change} before it is applied`,
      async (bank, t) => {
        // Another gateway, or the handle after a timeout, would send the frame again before the deposit.
        const { procedures: own } = await bank.connect('n1', { attemptTimeoutMs: 10_000 })
        beforeProposal(t, () => apply(bank).then(() => bank.deposit(deposited)))
        assert.equal(await own.call('withdraw', cents).catch(codeOf), outcome)
        assert.equal(await bank.balance(), balance)
      },
    )

  scenario(
    `a retry finds its receipt and adds no second job if ${change} after it is applied`,
    async (bank) => {
      bank.loseReply(() => apply(bank).then(() => bank.deposit(100)))
      assert.equal(await bank.db.procedures.call('withdrawAndMail', 3), 7)
      const jobs = await waitingJobs<number>(bank.db, MAIL)
      assert.deepEqual(
        [await bank.balance(), jobs.map(({ data }) => data), bank.counts.storedAnswers],
        [107, [7], 1],
      )
    },
  )
}

for (const isReplicated of [false, true])
  scenario(
    `a call applies once if its leader dies ${isReplicated ? 'after' : 'before'} it has replicated the entry`,
    async (bank, t) => {
      const roundTripMs = 40
      delayPeers(bank, roundTripMs)
      intercept(t, [ShardRouter.prototype, 'ask', /guardedWrite/], async (propose) => {
        const reply = isReplicated ? propose() : new Promise(() => {})
        // The followers have the entry by then, but their acknowledgements are still on the way.
        await bank.wait(0.75 * roundTripMs)
        nodeAt(bank, 'n1').crash('reset', true)
        return reply
      })
      assert.equal(await bank.db.procedures.call('withdraw', 6), 4)
      assert.equal(nodeAt(bank, 'n1').running, null)
      assert.deepEqual([await bank.balance(), bank.counts.storedAnswers], [4, Number(isReplicated)])
    },
  )
