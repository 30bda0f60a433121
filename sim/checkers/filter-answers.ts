/** Checks every "absent" from a host's Bloom filters against the records in its engines, and counts the answers and scans. */
import type { FilterObserver, ScanOutcome } from '../../src/replica/state/filter-scanner.ts'
import type { HasRecord } from './engine-digests.ts'

export type FilterActivity = {
  absentAnswers: number
  flushes: number
  isScanning: boolean
  readonly scans: ScanOutcome[]
}

export class FilterAnswers {
  /** By group, for its latest replica on this host. */
  readonly activity: Map<number, FilterActivity> = new Map()
  readonly #engines = new Map<string, HasRecord>()
  readonly #report: (error: Error) => void

  constructor(report: (error: Error) => void) {
    this.#report = report
  }

  readonly onEngineOpened = (name: string, has: HasRecord): void => {
    this.#engines.set(name, has)
  }

  onFlushed(group: number): void {
    const activity = this.activity.get(group)
    if (activity !== undefined) activity.flushes += 1
  }

  readonly observe = (group: number): FilterObserver => {
    const has = this.#engines.get(`group-${group}`)
    const activity: FilterActivity = { absentAnswers: 0, flushes: 0, isScanning: false, scans: [] }
    this.activity.set(group, activity)
    return {
      onAbsent: (engineKey) => {
        activity.absentAnswers += 1
        if (has === undefined || has(engineKey))
          this.#report(new Error(`a filter of group ${group} hides the record ${JSON.stringify(engineKey)}`))
      },
      onScanBegin: () => {
        activity.isScanning = true
      },
      onScanEnd: (outcome) => {
        activity.isScanning = false
        activity.scans.push(outcome)
      },
    }
  }
}
