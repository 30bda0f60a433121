/**
 * Performs each Raft Ready: sends messages, appends to the WAL, applies entries and installs snapshots. The
 * first three run concurrently, under the ordering rules in raft/raft.ts. No Ready is taken during a snapshot
 * install, when neither the old state nor the new one is usable.
 *
 * Failure model: a failed snapshot install triggers replica recovery (`onError`). The WAL and the engine
 * report their own failures to the group.
 */

import type { GroupId } from '../../base/ids.ts'
import type { Logger } from '../../env/logger.ts'
import type { Message } from '../../raft/message.ts'
import { encodeMessage } from '../../raft/message-codec.ts'
import type { Raft, RaftSnapshotPosition, Ready } from '../../raft/raft.ts'
import type { Applier } from '../apply/applier.ts'
import type { CatchUpSender } from '../catch-up/catch-up-sender.ts'
import { type SpaceGate, withoutPausedAppends } from '../common/space-gate.ts'
import type { Persister } from '../log/persister.ts'
import type { Reader } from '../read/reader.ts'
import type { RaftSnapshotDispatch } from '../snapshot/snapshot-dispatch.ts'
import type { RaftSnapshotReceiver } from '../snapshot/snapshot-receiver.ts'
import type { StateStore } from '../state/state-store.ts'
import type { Transport } from '../transport/transport.ts'
import type { Proposer } from '../write/proposer.ts'
import type { SentProposals } from '../write/sent-proposals.ts'

export type ReadyRunnerParts<Command, Reply> = {
  readonly store: StateStore
  readonly persister: Persister
  readonly applier: Applier<Command, Reply>
  readonly proposer: Proposer<Command, Reply>
  readonly sent: SentProposals<Command, Reply>
  readonly reader: Reader<Command, Reply>
  readonly receiver: RaftSnapshotReceiver
  readonly snapshots: RaftSnapshotDispatch
  readonly catchUpSender: CatchUpSender
}

export type ReadyRunnerCallbacks = {
  readonly isStopped: () => boolean
  /** The replica has neither failed nor been stopped. */
  readonly isRunning: () => boolean
  /** The Raft core has new input, so it may have more output. */
  readonly schedule: () => void
  /** As `schedule`, after a Ready has become durable. That may happen during `run`. */
  readonly onProgress: () => void
  /** A snapshot has replaced the state. */
  readonly onInstalled: () => void
  readonly onError: (what: string, error: unknown, hasStopped: boolean) => void
}

export class ReadyRunner<Command, Reply> {
  readonly #group: GroupId
  readonly #raft: Raft
  readonly #world: { readonly logger: Logger; readonly transport: Transport; readonly space?: SpaceGate }
  readonly #callbacks: ReadyRunnerCallbacks
  readonly #store: StateStore
  readonly #persister: Persister
  readonly #applier: Applier<Command, Reply>
  readonly #proposer: Proposer<Command, Reply>
  readonly #sent: SentProposals<Command, Reply>
  readonly #reader: Reader<Command, Reply>
  readonly #receiver: RaftSnapshotReceiver
  readonly #snapshots: RaftSnapshotDispatch
  readonly #catchUpSender: CatchUpSender
  #isInstalling = false

  constructor(
    group: GroupId,
    raft: Raft,
    world: { readonly logger: Logger; readonly transport: Transport },
    parts: ReadyRunnerParts<Command, Reply>,
    callbacks: ReadyRunnerCallbacks,
  ) {
    this.#group = group
    this.#raft = raft
    this.#world = world
    this.#callbacks = callbacks
    this.#store = parts.store
    this.#persister = parts.persister
    this.#applier = parts.applier
    this.#proposer = parts.proposer
    this.#sent = parts.sent
    this.#reader = parts.reader
    this.#receiver = parts.receiver
    this.#snapshots = parts.snapshots
    this.#catchUpSender = parts.catchUpSender
  }

  get isInstalling(): boolean {
    return this.#isInstalling
  }

  run(): void {
    while (this.#raft.hasReady() && !this.#isInstalling) this.#carryOut(this.#raft.takeReady())
  }

  #carryOut(ready: Ready): void {
    this.#send(ready.messages)
    if (ready.snapshot !== null) {
      this.#install(ready, ready.snapshot)
    } else {
      this.#persist(ready)
      if (ready.committed.length > 0) this.#applier.enqueue(ready.committed)
    }
    for (const grant of ready.reads) this.#reader.settleRound(grant.context, grant.index)
    for (const context of ready.droppedReads) this.#reader.settleRound(context, null)
    for (const request of ready.historyToRead) this.#catchUpSender.answer(request)
    for (const { to } of ready.snapshotsToSend) this.#snapshots.send(to)
  }

  #persist(ready: Ready): void {
    this.#persister.persist(ready, () => {
      if (this.#callbacks.isStopped()) return
      if (ready.snapshot !== null) this.#store.confirmInstall(ready.snapshot.position.index)
      this.#raft.persisted(ready.number)
      this.#send(ready.messagesAfterPersist)
      this.#callbacks.onProgress()
    })
  }

  #install(ready: Ready, snapshot: RaftSnapshotPosition): void {
    this.#isInstalling = true
    // Pause the applier before the store changes. The snapshot covers every entry that the applier has queued.
    this.#applier.pause()
    const received = this.#receiver.take(snapshot.position)
    this.#store.install(received.applied, received.hash).then(
      () => this.#onInstalled(ready, snapshot),
      (error: unknown) => this.#callbacks.onError('installing a snapshot failed', error, true),
    )
  }

  #onInstalled(ready: Ready, snapshot: RaftSnapshotPosition): void {
    this.#isInstalling = false
    if (!this.#callbacks.isRunning()) return
    const { index } = snapshot.position
    this.#world.logger.info('installed a snapshot', { group: this.#group, index })
    this.#proposer.skipTo(index)
    this.#sent.skipTo(snapshot.position.term)
    this.#raft.applied(index)
    this.#persist(ready)
    this.#applier.resume()
    this.#applier.enqueue(ready.committed)
    this.#reader.runGranted()
    this.#callbacks.onInstalled()
    this.#callbacks.schedule()
  }

  #send(messages: readonly Message[]): void {
    if (messages.length === 0) return
    sendMessages(
      this.#world.transport,
      this.#group,
      withoutPausedAppends(this.#world.space, this.#group, messages),
    )
  }
}

/** Passes Raft messages to the transport, batched by peer. */
function sendMessages(
  transport: Pick<Transport, 'sendRaft'>,
  group: GroupId,
  messages: readonly Message[],
): void {
  const first = messages[0]
  if (first === undefined) return
  if (messages.length === 1) {
    transport.sendRaft(group, first.to, messages, encodeMessage)
    return
  }
  for (const [peer, toPeer] of Map.groupBy(messages, ({ to }) => to))
    transport.sendRaft(group, peer, toPeer, encodeMessage)
}
