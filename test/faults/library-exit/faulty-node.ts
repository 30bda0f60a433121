/** An embedded node's thread that throws on request, as a failed assertion would. */
import '../../../src/library/worker/node-worker.ts'
import { BroadcastChannel } from 'node:worker_threads'
import { FAULT_CHANNEL } from './plan.ts'

new BroadcastChannel(FAULT_CHANNEL).addEventListener('message', () => {
  throw new Error('planted fault')
})
