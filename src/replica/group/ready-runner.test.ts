/** The ordering rules of a snapshot install. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { settled } from '../../../test/support/gated-engine.ts'
import { recordingLogger } from '../../../test/support/replica-helpers.ts'
import { makeGroupId } from '../../base/ids.ts'
import { ReadyRunner } from './ready-runner.ts'

const ignore = (): void => undefined

/** Runs one Ready with a snapshot. The engine completes the install at `finish`. */
function beginInstall(): {
  state: { isApplying: boolean; isAcknowledged: boolean }
  finish: () => Promise<void>
} {
  const state = { isApplying: true, isAcknowledged: false }
  const install = Promise.withResolvers<void>()
  const empty = {
    messages: [],
    messagesAfterPersist: [],
    committed: [],
    reads: [],
    droppedReads: [],
    historyToRead: [],
    snapshotsToSend: [],
  }
  const readies = [{ ...empty, number: 1, snapshot: { position: { term: 1, index: 7 } } }]
  const raft = {
    hasReady: () => readies.length > 0,
    takeReady: () => readies.shift(),
    applied: ignore,
    persisted: () => {
      state.isAcknowledged = true
    },
  }
  const parts = {
    store: { install: () => install.promise, confirmInstall: ignore },
    persister: { persist: (_ready: unknown, onDurable: () => void) => onDurable() },
    applier: {
      pause: () => {
        state.isApplying = false
      },
      resume: () => {
        state.isApplying = true
      },
      enqueue: ignore,
    },
    proposer: { skipTo: ignore },
    sent: { skipTo: ignore },
    reader: { runGranted: ignore },
    receiver: { take: () => ({}) },
  }
  const world = { logger: recordingLogger([]), transport: {} as never }
  new ReadyRunner(makeGroupId(1), raft as never, world, parts as never, {
    isStopped: () => false,
    isRunning: () => true,
    schedule: ignore,
    onProgress: ignore,
    onInstalled: ignore,
    onError: (what) => assert.fail(what),
  }).run()
  return {
    state,
    finish: async () => {
      install.resolve()
      await settled()
    },
  }
}

test('the applier is paused during a snapshot install', async () => {
  const { state, finish } = beginInstall()
  assert.ok(!state.isApplying, 'the applier runs during the install')
  await finish()
  assert.ok(state.isApplying)
})

test('a snapshot is acknowledged only after the engine has installed it', async () => {
  const { state, finish } = beginInstall()
  await settled()
  assert.ok(!state.isAcknowledged, 'acknowledged before the install finished')
  await finish()
  assert.ok(state.isAcknowledged)
})
