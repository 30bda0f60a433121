/** CPU time (to 10 ms) and resident memory of processes, from Linux's /proc. A process that has exited is an error. */
import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'

/** USER_HZ: the same on every platform that Node supports under Linux. */
const TICKS_PER_SECOND = 100
const MICROSECONDS_PER_TICK = 1_000_000 / TICKS_PER_SECOND
/** utime and stime, then cutime and cstime of exited children. Counted from after the process name, which may contain spaces. */
const FIRST_TIME_FIELD = 11
const TIME_FIELDS = 4
const PARENT_FIELD = 1
const FLAGS_FIELD = 6
const KERNEL_THREAD_FLAG = 0x20_0000
const MINOR_FAULTS_FIELD = 7

/** The total user and system time of the processes. */
export function cpuMicroseconds(pids: readonly number[]): number {
  return pids.reduce((sum, pid) => sum + ticksIn(statFields(pid)) * MICROSECONDS_PER_TICK, 0)
}

export function residentMib(pids: readonly number[]): number {
  return pids.reduce((sum, pid) => sum + memoryMib(pid, 'VmRSS'), 0)
}

/** CPU time of a server with a process per connection: the parent, its children, and those that it has reaped. */
export function processTreeCpuMicroseconds(parent: number): number {
  const fields = [statFields(parent), ...readChildren(parent, statFields)]
  return fields.reduce((sum, one) => sum + ticksIn(one) * MICROSECONDS_PER_TICK, 0)
}

/** The sum of PSS, which counts once the memory that a parent and its children share. */
export function processTreeMib(parent: number): number {
  const pssMib = (pid: number): number =>
    Number(/^Pss:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/smaps_rollup`, 'utf8'))?.[1] ?? 0) / 1_024
  return readChildren(parent, pssMib).reduce((sum, mib) => sum + mib, pssMib(parent))
}

/**
 * The CPU time of all processes except this one and the kernel's threads, which sync the disk for everyone. A parent inherits the time
 * of a child that it has reaped, so the sum covers short-lived programs too. Call it only while this process has no children.
 */
export function otherProgramsCpuMicroseconds(): number {
  const ticks = readProcesses((pid) => {
    const fields = statFields(pid)
    return pid === process.pid || (Number(fields[FLAGS_FIELD]) & KERNEL_THREAD_FLAG) !== 0
      ? []
      : [ticksIn(fields)]
  })
  return ticks.reduce((sum, one) => sum + one * MICROSECONDS_PER_TICK, 0)
}

function readChildren<Value>(parent: number, read: (pid: number) => Value): Value[] {
  return readProcesses((pid) => (Number(statFields(pid)[PARENT_FIELD]) === parent ? [read(pid)] : []))
}

/** Skips processes that exit during the scan. */
function readProcesses<Value>(read: (pid: number) => Value[]): Value[] {
  const pids = readdirSync('/proc').map(Number).filter(Number.isInteger)
  return pids.flatMap((pid) => {
    try {
      return read(pid)
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException
      if (code === 'ENOENT' || code === 'ESRCH') return []
      throw error
    }
  })
}

/** The page faults that needed no disk read. */
export function minorFaults(pid: number): number {
  return Number(statFields(pid)[MINOR_FAULTS_FIELD])
}

/** The peak resident memory. */
export function peakMib(pid: number): number {
  return memoryMib(pid, 'VmHWM')
}

function memoryMib(pid: number, what: 'VmRSS' | 'VmHWM'): number {
  const found = new RegExp(`^${what}:\\s+(\\d+) kB$`, 'm').exec(readFileSync(`/proc/${pid}/status`, 'utf8'))
  assert(found !== null, `process ${pid} has no resident memory: it has exited`)
  return Number(found[1]) / 1_024
}

function statFields(pid: number): readonly string[] {
  const text = readFileSync(`/proc/${pid}/stat`, 'utf8')
  return text.slice(text.lastIndexOf(')') + 2).split(' ')
}

function ticksIn(fields: readonly string[]): number {
  const times = fields.slice(FIRST_TIME_FIELD, FIRST_TIME_FIELD + TIME_FIELDS).map(Number)
  assert(times.length === TIME_FIELDS && times.every(Number.isSafeInteger))
  return times.reduce((sum, ticks) => sum + ticks, 0)
}
