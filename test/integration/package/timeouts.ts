/** The guide's handler and the library must time out even if a garbage collection runs while they wait for an `AbortSignal.timeout`. */
import assert from 'node:assert/strict'
import { stripTypeScriptTypes } from 'node:module'
import { readManualProgram } from '../library-manual.ts'
import { run, type Shell, writeSource } from './consumer-project.ts'

export async function checkTimeouts(shell: Shell): Promise<void> {
  const [handler = ''] = /^async function revenue.*?^}$/ms.exec(readManualProgram('deploying.md')) ?? []
  // The proxy stops forwarding requests, so each call can end only by its timeout, or by the handle's deadline.
  const program = `import { once } from 'node:events'
import net from 'node:net'
import { connect, HoldfastError, open } from 'holdfast'
const node = await open({ dataDir: 'timeouts', listen: { redis: 0 } })
let isStalled = false
const proxy = net.createServer((client) => {
  const server = net.connect(node.endpoints.redis)
  server.pipe(client).on('data', (chunk) => isStalled || server.write(chunk))
})
await once(proxy.listen(0, '127.0.0.1'), 'listening')
const db = await connect('holdfast://127.0.0.1:' + proxy.address().port)
const orders = await db.tables.create('orders', { schema: { total: 'integer' } })
${stripTypeScriptTypes(handler)}
isStalled = true
setInterval(gc, 100)
const count = (table) => table.count({ signal: AbortSignal.timeout(1_000) }).catch(({ name }) => name)
const countInTransaction = (readOnly) =>
  new Promise((resolve) => {
    db.transaction((tx) => count(tx.table(orders)).then(resolve), { readOnly, signal: new AbortController().signal }).catch(resolve)
  })
const status = revenue(new Request('https://shop.example')).then((response) => response.status, String)
console.log(...(await Promise.all([status, count(orders), countInTransaction(false), countInTransaction(true)])))
process.exit()
`
  await writeSource(shell, 'timeouts.mjs', program)
  const { stdout } = await run(shell, 'node', '--expose-gc', 'timeouts.mjs')
  assert.equal(stdout, '503 TimeoutError TimeoutError TimeoutError\n')
}
