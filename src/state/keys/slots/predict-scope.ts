/**
 * Predicts a group's scope after the entries that a replica has not applied yet.
 *
 * The prediction assumes that a takeover succeeds, although differing hashes can make it fail. It may therefore name an owner
 * for slots that end up without one, but never misses an owner.
 */
import type { KvCommand } from '../command.ts'
import { DISOWNED } from './recover-group.ts'
import { changeSlots, NO_PEER, type SlotRange } from './scope.ts'

/** The commands that change a scope, without their bulk data. */
export type ScopeStep =
  | ({ readonly kind: 'receiveSlots' | 'sendSlots' } & Omit<SlotRange, 'state'>)
  | {
      readonly kind: 'freezeSlots' | 'takeOverSlots' | 'releaseSlots' | 'abandonSlots'
      readonly move: number
    }
  | ({ readonly kind: 'disownSlots' } & Omit<SlotRange, 'state'>)

const SERVING = { state: 'serving', move: 0, peer: NO_PEER } as const

export function scopeStepsOf(command: KvCommand): readonly ScopeStep[] {
  switch (command.kind) {
    case 'receiveSlots':
    case 'sendSlots': {
      const { kind, move, first, last, peer } = command
      return [{ kind, move, first, last, peer }]
    }
    case 'freezeSlots':
    case 'takeOverSlots':
    case 'releaseSlots':
    case 'abandonSlots':
      return [{ kind: command.kind, move: command.move }]
    case 'recoverGroup':
      return command.disowned.map((slots) => ({ kind: 'disownSlots', move: DISOWNED, ...slots }))
    default:
      return []
  }
}

/** `ranges` must list the group's buckets too. */
export function predictScope(
  ranges: readonly SlotRange[],
  steps: readonly ScopeStep[],
): readonly SlotRange[] {
  return steps.reduce(afterStep, ranges)
}

function afterStep(ranges: readonly SlotRange[], step: ScopeStep): readonly SlotRange[] {
  if ('first' in step) {
    const { kind, first, last, move, peer } = step
    if (kind === 'disownSlots') return changeSlots(ranges, first, last, { state: 'leaving', move, peer })
    const overlapping = ranges.filter((range) => range.first <= last && range.last >= first)
    const state = kind === 'sendSlots' ? 'sending' : 'receiving'
    const isAllowed =
      kind === 'sendSlots'
        ? overlapping.length > 0 && overlapping.every((range) => range.state === 'serving')
        : overlapping.every((range) => range.state === 'leaving')
    return isAllowed ? changeSlots(ranges, first, last, { state, move, peer }) : ranges
  }
  const range = ranges.find(({ move }) => move === step.move)
  if (range === undefined) return ranges
  const { first, last, state, move, peer } = range
  const isSource = state === 'sending' || state === 'frozen'
  if (step.kind === 'freezeSlots' && isSource)
    return changeSlots(ranges, first, last, { state: 'frozen', move, peer })
  const serves =
    step.kind === 'abandonSlots' ? isSource : step.kind === 'takeOverSlots' && state === 'receiving'
  if (serves) return changeSlots(ranges, first, last, SERVING)
  const leaves =
    step.kind === 'abandonSlots' ? state === 'receiving' : step.kind === 'releaseSlots' && state === 'frozen'
  return leaves ? changeSlots(ranges, first, last, { state: 'leaving', move, peer }) : ranges
}
