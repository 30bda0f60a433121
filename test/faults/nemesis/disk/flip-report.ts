/** The summary table of bit-flips.ts. */

import { FILE_KINDS } from './corrupt-file.ts'
import type { Injection } from './flip-run.ts'

/** The target recovery time for a node in a cluster. */
const RECOVERY_TARGET_MS = 5_000
const WIDTH = 10

export function renderFlips(
  injections: readonly Injection[],
  findings: readonly string[],
): { readonly text: string; readonly hasPassed: boolean } {
  const head = ['injected', 'by reads', 'by scrub', 'by start', 'harmless', 'restored', 'p50 ms', 'max ms']
  const lines = [`${' '.repeat(14)}${head.map((cell) => cell.padStart(WIDTH)).join('')}`]
  for (const kind of FILE_KINDS)
    lines.push(
      row(
        kind,
        injections.filter(({ corruption }) => corruption.kind === kind),
      ),
    )
  lines.push(row('all', injections))
  const late = injections.filter(({ recoveryMs }) => (recoveryMs ?? 0) > RECOVERY_TARGET_MS).length
  lines.push(
    `wrong replies and other findings: ${findings.length}; recoveries slower than ${RECOVERY_TARGET_MS} ms: ${late}`,
  )
  return {
    text: [...lines, ...findings.map((line) => `  ${line}`), ''].join('\n'),
    hasPassed: findings.length === 0,
  }
}

function row(name: string, injections: readonly Injection[]): string {
  const count = (by: Injection['detectedBy']): number =>
    injections.filter(({ detectedBy }) => detectedBy === by).length
  const times = injections
    .filter(({ detectedBy }) => detectedBy !== null)
    .flatMap(({ recoveryMs }) => (recoveryMs === null ? [] : [Math.round(recoveryMs)]))
    .sort((left, right) => left - right)
  const restored = injections.filter(({ recoveryMs }) => recoveryMs === null).length
  const middle = times[Math.floor(times.length / 2)] ?? '-'
  const cells = [
    injections.length,
    count('read'),
    count('scrub'),
    count('start'),
    count(null),
    restored,
    middle,
    times.at(-1) ?? '-',
  ]
  return `${name.padEnd(14)}${cells.map((cell) => String(cell).padStart(WIDTH)).join('')}`
}
