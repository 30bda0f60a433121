/** A disk of a real node refuses writes. The alert must reach a real webhook, the status, the log and the metrics. */
import assert from 'node:assert/strict'
import { realpathSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { prepareNodeDisk } from '../../faults/nemesis/disk/node-disk-faults.ts'
import { powerLossUnavailable } from '../../faults/nemesis/power-loss/build-shim.ts'
import { connectResp } from '../../faults/nemesis/resp-connection.ts'
import { readEndpointsJson, runHoldfast, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'

const skip = (await powerLossUnavailable()) ?? false
const WAIT_TIMEOUT_MS = 60_000
const WRITES = 30

type AlertNotification = { readonly status: string; readonly labels: Readonly<Record<string, string>> }

/** A webhook that collects alerts. It rejects the first request, which the node must retry. */
async function receiveAlerts(t: TestContext): Promise<{
  readonly url: string
  next(isWanted: (notified: AlertNotification) => boolean): Promise<AlertNotification>
}> {
  const notifications: AlertNotification[] = []
  let requests = 0
  let wake = (): void => undefined
  const server = createServer((request, response) => {
    let body = ''
    request.on('data', (chunk) => (body += String(chunk)))
    request.on('end', () => {
      requests += 1
      if (requests > 1) notifications.push(...(JSON.parse(body) as { alerts: AlertNotification[] }).alerts)
      response.writeHead(requests > 1 ? 200 : 500).end()
      wake()
    })
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  t.after(() => server.close())
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/alerts`,
    next: async (isWanted) => {
      const limit = AbortSignal.timeout(WAIT_TIMEOUT_MS)
      for (;;) {
        const found = notifications.find(isWanted)
        if (found !== undefined) return found
        limit.throwIfAborted()
        await new Promise<void>((resolve) => {
          wake = resolve
          limit.addEventListener('abort', () => resolve(), { once: true })
        })
      }
    },
  }
}

test('failing disk writes raise an alert at the webhook, in the status, the log and the metrics', {
  skip,
}, async (t) => {
  const place = join(realpathSync(await temporaryDirectory(t)), 'n1')
  const disk = await prepareNodeDisk(place, { isSmall: false, ignoresFsync: false })
  t.after(() => disk.remove())
  const receiver = await receiveAlerts(t)
  const { environment, directory } = disk
  const node = await startNodeProcess(t, directory, ['--alert-webhook', receiver.url], { environment })
  const { redis, http } = await readEndpointsJson(directory)
  const client = await connectResp(redis)
  t.after(() => client.close())
  assert.equal(await client.call('SET', 'k', 'v'), 'OK')

  disk.fail({ write: 'ENOSPC' })
  const writes = Array.from({ length: WRITES }, () => client.call('SET', 'k', 'v'))
  await Promise.all(writes.map((write) => assert.rejects(write)))
  const isHighRate = ({ status, labels }: AlertNotification): boolean =>
    status === 'firing' && labels['alertname'] === 'HoldfastHighErrorRate'
  const { labels } = await receiver.next(isHighRate)
  assert.equal(labels['severity'], 'warning')

  const shown = await runHoldfast(t, ['status', '--data-dir', directory])
  assert.match(shown.out, /^WARNING .* HoldfastHighErrorRate +More than 10 errors in a minute$/m)
  assert.match(node.err(), /alert: More than 10 errors in a minute/)
  const ask = async (path: string): Promise<string> =>
    (await fetch(`http://${http.host}:${http.port}${path}`)).text()
  const metrics = await ask('/metrics')
  assert.ok(
    countOf(
      metrics,
      /^holdfast_errors_total\{type="resourceExhausted",code="2002",name="diskFull"\} (\d+)$/m,
    ) > 0,
  )
  assert.ok(countOf(metrics, /_count\{operation="log-append",status="resourceExhausted"\} (\d+)$/m) > 0)
  assert.ok(countOf(metrics, /_count\{operation="command-write",status="success"\} (\d+)$/m) === 1)
  const { parts } = JSON.parse(await ask('/healthz?format=json')) as {
    parts: { part: string; code: number }[]
  }
  assert.equal(parts.find(({ part }) => part === 'log')?.code, 2002)
})

function countOf(text: string, pattern: RegExp): number {
  return Number(pattern.exec(text)?.[1] ?? assert.fail(`no match for ${pattern} in\n${text}`))
}
