/** Opens a backup location outside a running node. */
import { createNodeClock } from '../../env-node/node-clock.ts'
import { createNodeCompression } from '../../env-node/node-compression.ts'
import { createNodeRandom } from '../../env-node/node-random.ts'
import { createObjectStores } from '../../env-node/object-store/open-object-store.ts'
import type { BackupKey } from '../../server/backup/objects/backup-key.ts'
import type { RunSource } from '../../server/backup/objects/run-reader.ts'

/** Runs `work` on the store at `url`, and always closes it afterwards. */
export async function withSource<Result>(
  url: string,
  key: BackupKey | null,
  work: (source: RunSource) => Promise<Result>,
): Promise<Result> {
  const store = await createObjectStores({ clock: createNodeClock(), random: createNodeRandom() }).open(url)
  try {
    return await work({ store, codec: { compression: createNodeCompression(), key } })
  } finally {
    await store.close()
  }
}
