/**
 * An application without a volume, as a child process: `node deployed-application.ts DIRECTORY URL NAME`. It writes until SIGTERM, and
 * reports each acknowledged write to its parent.
 */
import { setTimeout } from 'node:timers/promises'
import { HoldfastError, open } from '../../../src/index.ts'

export type Report =
  | { readonly kind: 'serving'; readonly rows: readonly (readonly [number, string])[]; readonly keys: number }
  | { readonly kind: 'acknowledged'; readonly id: number; readonly name: string; readonly timeMs: number }
  | { readonly kind: 'refused'; readonly code: string }

const WRITERS = 4
const PAUSE_MS = 20
const [dataDir, url, instance] = process.argv.slice(2) as [string, string, string]
const report = (message: Report): void => void process.send?.(message)
const stopping = new AbortController()
process.on('SIGTERM', () => stopping.abort())

const db = await open({ dataDir, settings: { 'backup-to': url, 'restore-if-empty': true } })
const orders = await db.tables.create('orders', { id: 'auto', schema: { name: 'string' } })
const rows: [number, string][] = []
for await (const { id, name } of orders.scan()) rows.push([id, name] as [number, string])
report({ kind: 'serving', rows, keys: (await db.keys.command('DBSIZE')) as number })

let count = 0
async function write(): Promise<void> {
  for (; !stopping.signal.aborted; await setTimeout(PAUSE_MS)) {
    const name = `${instance}-${count++}`
    try {
      const [id] = await orders.insert([{ name }])
      report({ kind: 'acknowledged', id: id as number, name, timeMs: Date.now() })
    } catch (error) {
      if (!(error instanceof HoldfastError)) throw error
      report({ kind: 'refused', code: error.code })
    }
  }
}

await Promise.all(Array.from({ length: WRITERS }, write))
await db.close()
process.disconnect?.()
