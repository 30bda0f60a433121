/** Preloaded into a node: after SIGTERM, every RocksDB flush is slow, as it is behind a large compaction on a busy host. */
import { setTimeout as sleep } from 'node:timers/promises'
import { isMainThread } from 'node:worker_threads'
import RocksDB from 'rocksdb-native'

const DELAY_MS = 1_500

if (isMainThread) {
  process.once('SIGTERM', () => {
    const flush: () => Promise<void> = Reflect.get(RocksDB.prototype, 'flush')
    RocksDB.prototype.flush = async function (this: RocksDB) {
      await sleep(DELAY_MS)
      process.stdout.write('slow flush\n')
      return flush.call(this)
    }
  })
}
