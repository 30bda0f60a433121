/** Runs application.ts in a pod that mounts this checkout. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { TestContext } from 'node:test'
import { HOLDFAST_VERSION } from '../../../src/base/version.ts'
import { PROJECT_ROOT } from '../../../tools/source-files.ts'
import type { Report } from './application.ts'
import { create, run, until } from './namespace.ts'

export const IMAGE = `localhost/holdfast:${HOLDFAST_VERSION}`
const COMMAND = ['application', '--', 'node', join(import.meta.dirname, 'application.ts')]

const wordsOf = (release?: string): string[] => (release === undefined ? [] : [release])

export async function createApplicationPod(): Promise<void> {
  const container = {
    name: 'application',
    image: IMAGE,
    command: ['sleep', 'infinity'],
    env: [
      { name: 'PASSWORD', valueFrom: { secretKeyRef: { name: 'holdfast-auth', key: 'password' } } },
      { name: 'NODE_COMPILE_CACHE', value: '/tmp/compile-cache' },
    ],
    resources: { requests: { cpu: '200m' } },
    securityContext: { runAsUser: 0 },
    volumeMounts: [{ name: 'checkout', mountPath: PROJECT_ROOT, readOnly: true }],
  }
  const volumes = [{ name: 'checkout', hostPath: { path: PROJECT_ROOT } }]
  await create('pods', {
    metadata: { name: 'application' },
    spec: { containers: [container], volumes, terminationGracePeriodSeconds: 1 },
  })
  await run('kubectl', 'wait', '--for=condition=Ready', 'pod/application', '--timeout=5m')
}

/**
 * Runs `action` while every client writes, waits until each has continued, and verifies all writes so far. Reports each
 * client's longest pause, and resolves with the errors of their calls. `before` and `after` name the nodes' release, if it
 * is an earlier one.
 */
export async function underLoad(
  t: TestContext,
  action: () => Promise<unknown>,
  { before, after }: Partial<Record<'before' | 'after', string>> = {},
): Promise<string[]> {
  const child = spawn('kubectl', ['exec', '--stdin', ...COMMAND, 'write', 'holdfast', ...wordsOf(before)])
  const closed = once(child, 'close')
  let report: Report = {}
  let log = ''
  child.stderr.on('data', (chunk) => (log += String(chunk)))
  createInterface(child.stdout).on('line', (line) => {
    if (line.startsWith('{')) report = JSON.parse(line)
  })
  const advance = (last: Report): Promise<void> =>
    until(() => {
      assert.equal(child.exitCode, null, log)
      return (
        report !== last &&
        Object.entries(report).every(([name, { calls }]) => calls > (last[name]?.calls ?? 0) + 5)
      )
    })
  try {
    await advance(report)
    await action()
    await advance(report)
  } catch (error) {
    t.diagnostic(`application:\n${log.slice(-2_000)}`)
    throw error
  } finally {
    child.stdin.end()
    await closed
    for (const [name, { calls, longestPauseMs, errors }] of Object.entries(report))
      t.diagnostic(
        `${name}: ${calls} calls, longest pause ${(longestPauseMs / 1_000).toFixed(1)} s, ${errors.length} errors ${errors[0] ?? ''}`,
      )
  }
  await verifyWrites(t, 'holdfast', after)
  return Object.values(report).flatMap(({ errors }) => errors)
}

export async function verifyWrites(t: TestContext, service = 'holdfast', release?: string): Promise<void> {
  t.diagnostic((await run('kubectl', 'exec', ...COMMAND, 'verify', service, ...wordsOf(release))).trim())
}
