/** Holdfast as a library: keys and vector search inside this process, with no server and no socket. */
import { open } from 'holdfast'

type Color = { id: number; vector: number[]; name: string; warm: boolean }

const db = await open({ dataDir: process.argv[2] ?? './holdfast-data' })
try {
  await db.keys.set('greeting', 'hello', { ttlMs: 60_000 })
  console.log(await db.keys.get('greeting'))

  const colors = await db.collections.create<Color>('colors', { dimension: 3, metric: 'L2' })
  await colors.upsert([
    { id: 1, vector: [255, 99, 71], name: 'tomato', warm: true },
    { id: 2, vector: [255, 215, 0], name: 'gold', warm: true },
    { id: 3, vector: [0, 128, 128], name: 'teal', warm: false },
  ])
  const [nearest] = await colors.search([250, 90, 70], { limit: 1, filter: 'warm == true' })
  console.log(nearest?.row.name)
} finally {
  await db.close()
}
