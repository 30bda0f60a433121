/** Redis keys with incompressible values of 200 KB. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { connectResp, type ReplyValue, type TestConnection } from '../nemesis/resp-connection.ts'
import { acrossElections, type Deletion, sampleOf, type Workload } from './workload.ts'

const VALUE = randomBytes(200_000).toString('latin1')
const PIPELINE = 50

export function createKeyWorkload(): Workload {
  let client: TestConnection | null = null
  const call = (...words: string[]): Promise<ReplyValue> =>
    acrossElections(() => (client ?? assert.fail('not connected')).call(...words))
  const everyNth = (step: number, command: string, ...rest: string[]): Deletion => ({
    name: `${command} 1/${step}`,
    run: async (items) => {
      const doomed = items.filter((_, at) => at % step === 0)
      while (doomed.length > 0)
        await Promise.all(doomed.splice(0, PIPELINE).map((item) => call(command, `k${item}`, ...rest)))
      return items.filter((_, at) => at % step !== 0)
    },
  })
  return {
    itemBytes: VALUE.length,
    deletions: [
      everyNth(4, 'DEL'),
      everyNth(4, 'PEXPIRE', '1'),
      { name: 'FLUSHALL', run: () => call('FLUSHALL').then(() => []) },
    ],
    connect: async (node) => {
      client?.close()
      client = await connectResp(node.endpoints.redis)
    },
    write: async (item) => assert.equal(await call('SET', `k${item}`, item + VALUE), 'OK'),
    remove: async (item) => void (await call('DEL', `k${item}`)),
    verify: async (items) => {
      const expected = new Set(items.map((item) => `k${item}`))
      assert.deepEqual(new Set((await call('KEYS', '*')) as string[]), expected)
      const [, scanned] = (await call('SCAN', '0')) as [string, string[]]
      assert(scanned.every((key) => expected.has(key)))
      for (const item of sampleOf(items)) assert((await call('GET', `k${item}`)) === item + VALUE, `k${item}`)
    },
    close: async () => client?.close(),
  }
}
