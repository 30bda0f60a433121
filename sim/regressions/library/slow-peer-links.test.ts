/** A value that needs six seconds to cross each link between nodes. `VALUE_MIB=8` runs it with a larger value. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runConnected } from './connect-scenario.ts'

const VALUE_BYTES = Number(process.env['VALUE_MIB'] ?? 2) * 1024 * 1024
const CROSSING_MS = 6_000
const VALUE = 'x'.repeat(VALUE_BYTES)
const NODE = { dataGroups: 1, maxValueBytes: 2 * VALUE_BYTES }

for (const kind of ['key', 'row'] as const)
  for (const addresses of ['a follower', 'two followers', 'all nodes'] as const)
    test(`a large ${kind} crosses each slow link once, if the client knows ${addresses}`, () =>
      runConnected({ seed: `slow ${kind}`, nodes: 3, node: NODE }, async ({ cluster, connect, wait }) => {
        const { nodes, network } = cluster
        const admin = await connect()
        await admin.tables.create('files', { schema: { body: 'string' } })
        await admin.close()
        await wait(500)
        const links = nodes.flatMap(({ host: from }) =>
          nodes.flatMap(({ host: to }) => (from === to ? [] : { from, to })),
        )
        for (const { from, to } of links)
          network.setLink(from, to, { bandwidthBytesPerMs: VALUE_BYTES / CROSSING_MS })
        const followers = nodes.filter(({ replicas }) =>
          replicas.some(({ group, raft }) => group === 1 && raft.role !== 'leader'),
        )
        const known =
          addresses === 'all nodes' ? nodes : followers.slice(0, addresses === 'a follower' ? 1 : 2)
        const db = await connect(known.map(({ host }) => host).join())
        await (kind === 'key'
          ? db.keys.set('k', VALUE)
          : db.tables.get('files').insert([{ id: 1, body: VALUE }]))
        // A second copy would follow the first.
        await wait(CROSSING_MS)
        for (const { from, to } of links) {
          const copies = network.deliveredBytes(from, to) / VALUE_BYTES
          assert.ok(copies < 1.2, `${copies} copies from ${from} to ${to}`)
        }
        await db.close()
      }))
