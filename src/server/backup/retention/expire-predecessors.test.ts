import assert from 'node:assert/strict'
import { test } from 'node:test'
import { BackupWorkload } from '../../../../sim/backup/backup-workload.ts'
import type { HistoryParent } from '../../../base/history-parent.ts'
import type { Manifest } from '../format/manifest.ts'
import { recordFindings, runSubject } from '../format/proof-record.ts'
import { BRANCH_REASONS } from '../format/succession.ts'
import { expirePredecessors } from './expire-predecessors.ts'

const KEEP_MS = 86_400_000

/** A location with the history `old` and its successor `new`. */
class Location {
  readonly #workload = new BackupWorkload('predecessors')

  async backUp(parent: HistoryParent | null): Promise<Manifest> {
    this.#workload.edit(0, 5)
    const { manifest } = await this.#workload.backup({
      clusterId: parent === null ? 'old' : 'new',
      history: { serial: 1, token: 'token', parent },
      isFull: true,
      keepMs: KEEP_MS,
    })
    return manifest
  }

  async markDamaged({ groups }: Manifest): Promise<void> {
    const object = runSubject(groups[0]?.runs[0] ?? assert.fail())
    await recordFindings(this.#workload.world().store, { damage: [{ object, message: '', foundMs: 1 }] })
  }

  /** Returns the backups that remain after two retention periods. */
  async expire(): Promise<readonly string[]> {
    const workload = this.#workload
    const nowMs = workload.nowMs + 2 * KEEP_MS
    await expirePredecessors(workload.world(), await workload.backups(), 'new', nowMs, KEEP_MS)
    return (await workload.backups()).map(({ name }) => name)
  }
}

test('a replaced generation stays until its successor has two sound backups', async () => {
  const location = new Location()
  const { name, madeMs } = await location.backUp(null)
  const parent = { id: 'old', timeMs: madeMs, reason: BRANCH_REASONS.restored, replaces: { old: madeMs } }
  await location.markDamaged(await location.backUp(parent))
  await location.backUp(parent)
  assert((await location.expire()).includes(name))
  await location.backUp(parent)
  assert(!(await location.expire()).includes(name))
})

test('a history that was left by a copy keeps its last sound backup', async () => {
  const location = new Location()
  const { name } = await location.backUp(null)
  await location.markDamaged(await location.backUp(null))
  const last = await location.backUp(null)
  await location.markDamaged(last)
  await location.backUp({ id: 'old', timeMs: last.madeMs, reason: BRANCH_REASONS.copied })
  assert((await location.expire()).includes(name))
})
