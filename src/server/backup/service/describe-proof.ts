/** Words a proof's status for `backup status`, `doctor` and the dashboard. */
import { showAge } from '../../../base/display/show-quantity.ts'
import type { ProofStatus } from './backup-status.ts'

/** `unknown`: the store cannot be read. `unverified`: some object has never been read back. */
export type ProofState = 'sound' | 'unverified' | 'overdue' | 'unknown' | 'damaged'

/** Names the damage that affects no retained backup, by the folder of its object. */
const SUBJECTS: Readonly<Record<string, string>> = { runs: 'an index file is', backups: 'a backup is' }

export function proofStateOf({ isDamaged, problem, isOverdue, provenMs }: ProofStatus): ProofState {
  if (isDamaged) return 'damaged'
  if (problem !== null) return 'unknown'
  if (isOverdue) return 'overdue'
  return provenMs === null ? 'unverified' : 'sound'
}

/** The first sentence is about the newest backup. Any further ones name damage, and what keeps the node from reading. */
export function describeProof(proof: ProofStatus): readonly string[] {
  const { backup, isDamaged, damagedBackups, damage, problem } = proof
  const count = damagedBackups === 1 ? '1 retained backup is' : `${damagedBackups} retained backups are`
  const other = SUBJECTS[damage?.object.split('/')[0] ?? ''] ?? 'the archive is'
  const subject = damagedBackups === 0 ? other : count
  return [
    isDamaged ? `the newest backup, ${backup}, or what follows it is DAMAGED` : describeAge(proof),
    ...(damage === null ? [] : [`${subject} damaged: ${damage.message}`]),
    ...(problem === null ? [] : [`the stored backups cannot be read: ${problem}`]),
  ]
}

function describeAge({ backup, provenMs, ageMs, isOverdue }: ProofStatus): string {
  if (provenMs === null) return `the objects of the newest backup, ${backup}, have not all been read back`
  const overdue = isOverdue ? ', which exceeds backup-keep' : ''
  return `every object of the newest backup, ${backup}, was read within the last ${showAge(ageMs)}${overdue}`
}
