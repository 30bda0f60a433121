import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { test } from 'node:test'
import { createSimLog } from '../../../sim/world/logger.ts'
import { createScheduler } from '../../../sim/world/scheduler.ts'
import { type Endpoint, listenShared } from './shared-port.ts'

test('a connection is routed to its protocol with all its bytes, and an idle connection times out', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const loaded: string[] = []
  const echo = (name: string) => async (): Promise<Endpoint> => {
    loaded.push(name)
    const serve = (socket: Socket): void =>
      void socket.on('data', (chunk) => socket.write(`${name} ${String(chunk)}`))
    return { serve, close: async () => {} }
  }
  const logger = createSimLog(createScheduler()).logger('node')
  const port = await listenShared(
    { host: '127.0.0.1', port: 0 },
    { http1: echo('1'), http2: echo('2') },
    logger,
  )
  const [silent, brief, first, second] = Array.from({ length: 4 }, () => connect(port.address).resume()) as [
    Socket,
    Socket,
    Socket,
    Socket,
  ]
  const ask = async (socket: Socket, text: string): Promise<string> => {
    socket.write(text)
    return String((await once(socket, 'data'))[0])
  }
  brief.write('PR')
  assert.equal(await ask(second, 'PRI * HTTP/2.0'), '2 PRI * HTTP/2.0')
  assert.deepEqual(loaded, ['2'])
  assert.equal(await ask(first, 'POST /'), '1 POST /')

  t.mock.timers.tick(10_000)
  await Promise.all([once(silent, 'close'), once(brief, 'close')])
  assert.equal(await ask(first, 'more'), '1 more')
  first.end()
  second.end()
  await port.close()
})
