/**
 * A web application in which users upload documents and search them. See docs/guide/example.md.
 *
 *   npm run example -- [--port PORT] [--data-dir DIR | --url holdfast://HOST:PORT,…]
 */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { parseArgs } from 'node:util'
import { getRequestListener } from '@hono/node-server'
import { connect, open } from 'holdfast'
import { KnowledgeBase } from './knowledge-base.ts'
import * as models from './models/models.js'
import { createRoutes } from './routes.ts'

const { values: flags } = parseArgs({
  options: {
    url: { type: 'string' },
    'data-dir': { type: 'string', default: './holdfast-data' },
    port: { type: 'string', default: '3000' },
  },
})

// The only code that differs between one process and a cluster, whose nodes get the module with `--procedures`.
const procedures = new URL('./procedures.ts', import.meta.url)
const openDatabase = (maxWaitMs?: number) =>
  flags.url === undefined
    ? open({ dataDir: flags['data-dir'], procedures, settings: { 'max-read-time': '30s' }, maxWaitMs })
    : connect(flags.url, { maxWaitMs })

// During a traffic spike, requests are refused and jobs wait.
const db = await openDatabase(1_000)
const workerDb = await openDatabase()
const indexer = await KnowledgeBase.create(workerDb, models)
const base = await KnowledgeBase.create(db, models)
indexer.startWorker()

// All instances must sign cookies with one secret, also after a restart.
const secret =
  process.env['BETTER_AUTH_SECRET'] ??
  (await db.transaction(async ({ keys }) => {
    const stored = (await keys.get('{rag}:secret')) ?? randomBytes(32).toString('hex')
    await keys.set('{rag}:secret', stored)
    return stored
  }))

const server = createServer().listen(Number(flags.port), '127.0.0.1')
await once(server, 'listening')
const origin = process.env['BETTER_AUTH_URL'] ?? `http://localhost:${(server.address() as AddressInfo).port}`
const listener = getRequestListener(createRoutes(db, base, origin, secret).fetch)
server.on('request', (request, response) => void listener(request, response))
console.log(`Open ${origin}`)

await Promise.race([once(process, 'SIGINT'), once(process, 'SIGTERM')])
server.close().closeAllConnections()
await workerDb.close()
await db.close()
