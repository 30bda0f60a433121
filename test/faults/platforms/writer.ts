/** Opens a database with the options in its argument, and prints the number of each acknowledged round until it is killed. */
import { open } from 'holdfast'

const db = await open(JSON.parse(process.argv[2] ?? ''))
const rows = await db.tables.create('rows', { schema: { body: 'string' } })
for (let id = Number(await db.keys.get('rounds')); ; id++) {
  await rows.upsert([{ id, body: String(id).padEnd(100_000, '.') }])
  process.stdout.write(`${await db.keys.increment('rounds')}\n`)
}
