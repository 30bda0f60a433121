/**
 * Restores a backup into the first data pod's volume before its node starts. The other pods wait, and then join that node.
 * Runs as an init container of every data pod, with the flags of `holdfast backup restore` as its arguments.
 *
 * Failure model: an empty volume may also be a lost one, and restoring into it would create a second cluster. As in a
 * bootstrap, every other data pod must therefore confirm that it is empty, which this script does on the node's HTTP port.
 * An interrupted restore starts again.
 */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'

const POLL_MS = 1_000
const REQUEST_TIMEOUT_MS = 3_000

const { env } = process
const self = env.HOLDFAST_NODE_ID
const pods = Array.from({ length: Number(env.RESTORE_REPLICAS) }, (_, ordinal) => `${env.RESTORE_STATEFUL_SET}-${ordinal}`)
const others = pods.filter((pod) => pod !== self)
/** Names the pod, because a stale DNS record can lead to another. */
const emptyAnswer = (pod) => JSON.stringify({ detail: `${pod} is empty and waits for a restore` })

/** `empty`, `member`, or why the pod's state is unknown. */
async function stateOf(pod) {
  const address = `${pod}.${env.RESTORE_PEER_DOMAIN}:${env.HOLDFAST_HTTP_PORT}`
  try {
    const response = await fetch(`http://${address}/readyz`, { signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS) })
    if ((await response.text()) === emptyAnswer(pod)) return 'empty'
    // Only a member reports a status, with or without a quorum.
    await promisify(execFile)('holdfast', ['status', '--http', address])
    return 'member'
  } catch (error) {
    return error.stderr?.split('\n')[0] ?? error.cause?.message ?? error.message
  }
}

/** Why this pod must not restore; null if it must. */
async function findReasonToSkip() {
  // A restore creates this file last.
  if (existsSync(join(env.HOLDFAST_DATA_DIR, 'identity'))) return 'the volume already belongs to a node'
  createServer((_request, response) => response.writeHead(503).end(emptyAnswer(self))).listen(Number(env.HOLDFAST_HTTP_PORT))
  for (let reported = ''; ; await sleep(POLL_MS)) {
    const states = await Promise.all(others.map(stateOf))
    if (states.includes('member')) return `${others[states.indexOf('member')]} is a member of a cluster`
    if (self === pods[0] && states.every((state) => state === 'empty')) return null
    const report = others.map((pod, index) => `  ${pod}: ${states[index]}\n`).join('')
    if (report !== reported) process.stdout.write(`waiting: ${pods[0]} restores when every data pod is empty\n${report}`)
    reported = report
  }
}

// PID 1 ignores a signal without a handler.
process.on('SIGTERM', () => process.exit(143))

const reason = await findReasonToSkip()
if (reason !== null) {
  process.stdout.write(`restore skipped: ${reason}\n`)
  process.exit(0)
}
const [code] = await once(spawn('holdfast', ['backup', 'restore', ...process.argv.slice(2)], { stdio: 'inherit' }), 'exit')
process.exit(code ?? 1)
