/** A thread of the scan pool (scan-threads.ts). It never returns to its event loop; its owner terminates it. */
import assert from 'node:assert/strict'
import { parentPort, receiveMessageOnPort, workerData } from 'node:worker_threads'
import { nativeKernels } from '../env-node/vector-index/native-kernels.ts'
import { createKernel, type Kernel, setNativePass } from '../state/tables/distance/region.ts'
import { ScanQueue } from './scan-queue.ts'

const port = parentPort ?? assert.fail('this module runs in a worker thread')
const queue = new ScanQueue(workerData as SharedArrayBuffer)
const kernels: Kernel[] = []

/** The owner sends each region's memory, in the order of their numbers, before it publishes a call in that region. */
function kernelOf(region: number): Kernel {
  while (kernels.length <= region) {
    const { message } = receiveMessageOnPort(port) ?? assert.fail('a call names an unknown region')
    // Load the addon within a call, while the owner waits. A thread that is terminated inside the exit gate never leaves it.
    setNativePass(nativeKernels())
    kernels.push(createKernel(message as WebAssembly.Memory))
  }
  return kernels[region] as Kernel
}

for (;;) {
  queue.awaitCalls()
  queue.work(kernelOf, (error) => {
    throw error
  })
}
