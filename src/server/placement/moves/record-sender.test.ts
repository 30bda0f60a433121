import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { type KeyRange, partOf } from '../../../base/machine.ts'
import { Latches } from '../../../env/latches.ts'
import { isExhausted } from '../../../replica/state/engine-fetch.ts'
import type { FrozenState } from '../../../replica/state/frozen-state.ts'
import type { KvCommand } from '../../../state/keys/command.ts'
import { RecordSender } from './record-sender.ts'

const VALUE = 'x'.repeat(1_000_000)
const RECORDS = Array.from('abcdef', (key) => ({ key, value: VALUE }))
const RANGES = [
  { from: 'a', to: 'd', limit: 1 },
  { from: 'd', to: 'z', limit: 1 },
]

test('concurrent moves hold one large record at a time, and an interrupted copy resumes where it stopped', async () => {
  const latches = new Latches()
  let heldRecords = 0
  const page: FrozenState['page'] = async (range) => {
    const { records } = partOf(
      RECORDS.filter(({ key }) => key >= range.from && key < range.to),
      range,
    )
    heldRecords += records.length
    assert(heldRecords <= 1)
    return { records, isLast: isExhausted(range, records) }
  }
  const copy = async (move: number): Promise<void> => {
    let [keys, end] = ['', 'a']
    const ask = async (command: KvCommand): Promise<string> => {
      assert(command.kind === 'importRecords' && command.bounds?.from === end)
      end = command.bounds.to
      keys += command.records.map(({ key }) => key).join('')
      await nextTurn()
      heldRecords -= command.records.length
      return 'ok'
    }
    const sender = new RecordSender(ask, (copyPage) => latches.run(['target'], copyPage), move, 1)
    for (let rest: readonly KeyRange[] = RANGES; rest.length > 0;)
      rest = await sender.sendRanges({ page } as FrozenState, rest, () => move === 1)
    await sender.settle()
    assert.deepEqual([keys, end], ['abcdef', 'z'])
  }
  await Promise.all([1, 2, 3].map(copy))
})
