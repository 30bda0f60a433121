/** Drives a Raft group with a random sequence of actions and faults, drawn by the run's weights. */
import type { ReplicaId } from '../../src/base/ids.ts'
import type { LogIndex } from '../../src/base/log-entry.ts'
import type { SimRandom } from '../world/random.ts'
import type { RaftHost } from './raft-host.ts'
import type { Action, Weights } from './raft-swarm.ts'
import type { RaftWorld } from './raft-world.ts'

export type NemesisPlan = {
  readonly weights: Weights
  readonly mayCorrupt: boolean
  /** The replica that restarts constantly, if the run has that fault. */
  readonly flapping: ReplicaId
  readonly electionTicks: number
  /** Clocks run at different speeds, because nothing may depend on the length of another replica's tick. */
  readonly clockSpeeds: ReadonlyMap<ReplicaId, number>
}

export class RaftNemesis {
  readonly #world: RaftWorld
  readonly #random: SimRandom
  readonly #plan: NemesisPlan
  membershipChanges = 0

  constructor(world: RaftWorld, plan: NemesisPlan) {
    this.#world = world
    this.#random = world.random
    this.#plan = plan
  }

  act(): void {
    const world = this.#world
    const action = this.#draw()
    if (action === 'deliver') return world.deliverSome()
    if (action === 'heal') return world.setSides(null)
    if (action === 'partition') return this.#partition()
    if (action === 'restart') return this.#restart()
    if (action === 'resume') return this.#resume()
    const { awake } = world
    if (awake.length === 0) return
    this.#actOn(action, this.#random.pick(awake), this.#random.pick(world.hosts).id)
  }

  #actOn(
    action: Exclude<Action, 'deliver' | 'heal' | 'partition' | 'restart' | 'resume'>,
    host: RaftHost,
    peer: ReplicaId,
  ): void {
    const world = this.#world
    switch (action) {
      case 'tick':
        world.connectSome(host)
        if (this.#random.chance(this.#plan.clockSpeeds.get(host.id) ?? 1)) host.call((raft) => raft.tick())
        return
      case 'work':
        return void host.takeReady()
      case 'persist':
        return world.persistSome(host)
      case 'propose':
        return world.propose(world.leaderOr(host))
      case 'read':
        return world.askRead(world.leaderOr(host))
      case 'crash':
        return this.#crash(world.leaderOr(host))
      case 'membership':
        return this.#changeMembership(world.leaderOr(host))
      case 'transfer':
        return void host.call((raft) => raft.transferLeadership(peer))
      case 'peerClosed':
        return host.call((raft) => raft.peerClosed(peer))
      case 'campaign':
        return host.call((raft) => raft.campaign())
      case 'resign':
        return host.call((raft) => raft.resign())
      case 'checkpoint':
        return host.checkpoint(this.#random.pick([0, 0, 50, 500]))
      case 'pause':
        world.paused ??= world.leaderOr(host).id
        return
      case 'loseAcknowledged':
        return this.#loseAcknowledged()
      case 'deposeLeader':
        return this.#deposeLeader()
      case 'flap':
        return this.#flap()
      case 'rivals':
        return this.#rivals()
      case 'loseVote':
        return this.#loseVote()
      case 'unreachable':
        return host.call((raft) => raft.reportUnreachable(peer))
    }
  }

  #draw(): Action {
    const weights = Object.entries(this.#plan.weights) as [Action, number][]
    let drawn = this.#random.next() * weights.reduce((sum, [, weight]) => sum + weight, 0)
    for (const [action, weight] of weights) {
      drawn -= weight
      if (drawn < 0) return action
    }
    return 'tick'
  }

  /**
   * A paused process is unaware of the pause. It serves its clients before it receives the waiting messages.
   */
  #resume(): void {
    const world = this.#world
    const host = world.hosts.find((each) => each.id === world.paused)
    world.paused = null
    if (host === undefined || !host.isRunning || this.#random.chance(0.3)) return
    world.askRead(host)
    world.propose(host)
    host.takeAllReadys()
    for (let ticks = this.#random.below(4); ticks > 0; ticks--) host.call((raft) => raft.tick())
  }

  #crash(host: RaftHost): void {
    this.#world.crashes++
    const { pendingWrites } = host
    host.crash(this.#random.below(pendingWrites + 1), this.#random.below(3))
    if (this.#plan.mayCorrupt && this.#random.chance(0.5)) this.#corrupt(host)
    if (this.#random.chance(0.3)) host.start()
  }

  #corrupt(host: RaftHost): void {
    const { first, last } = host.durableRange
    if (last < first || this.#world.hosts.some((other) => other.isCorrupt)) return
    this.#world.endConnections(host)
    if (!this.#random.chance(0.5) || !host.corruptReplacement()) {
      const index = this.#random.between(first, last)
      host.corrupt(index as LogIndex, this.#random.between(index - 1, last) as LogIndex)
    }
    if (this.#random.chance(0.5)) host.forgetVotes(this.#random.between(0, 3))
  }

  /**
   * One replica reads and restarts constantly, so replies to its earlier incarnations are always in flight.
   */
  #flap(): void {
    const world = this.#world
    const host = world.awake.find(({ id }) => id === this.#plan.flapping)
    if (host === undefined) return
    if (this.#random.chance(0.7)) return world.askRead(host)
    world.crashes++
    host.crash(host.pendingWrites, 0)
    host.start()
    world.proposeAtLeaders()
  }

  /**
   * Isolates the leader just as a follower loses entries that it acknowledged, and that the others may lack.
   */
  #loseAcknowledged(): void {
    const world = this.#world
    const leader = world.awake.find((host) => host.raft.role === 'leader')
    const follower = world.awake.find((host) => host.raft.leader === leader?.id && host !== leader)
    if (leader === undefined || follower === undefined) return
    if (this.#random.chance(0.5)) this.#replicateToBareMajority(leader, follower)
    world.crashes++
    follower.crash(follower.pendingWrites, 0)
    this.#corrupt(follower)
    follower.start()
    world.isolate(leader)
  }

  /** Replicates the leader's latest entries to a bare majority only. */
  #replicateToBareMajority(leader: RaftHost, follower: RaftHost): void {
    const world = this.#world
    const others = this.#random.shuffle(world.awake.filter((host) => host !== leader && host !== follower))
    const needed = Math.floor(world.hosts.length / 2) - 1
    const heard = [leader, follower, ...others.slice(0, needed)]
    world.setSides(new Map(world.hosts.map((host) => [host.id, Number(heard.includes(host))])))
    for (let left = this.#random.between(1, 3); left > 0; left--) {
      world.propose(leader)
      this.#exchangeMessages(heard, 4)
    }
  }

  #restart(): void {
    const down = this.#world.hosts.filter((host) => !host.isRunning)
    if (down.length > 0) this.#random.pick(down).start()
  }

  #changeMembership(host: RaftHost): void {
    const members = this.#random.shuffle(this.#world.hosts.map((other) => other.id))
    const voters = members.slice(0, this.#random.between(1, members.length))
    const learners = members.slice(voters.length).filter(() => this.#random.chance(0.5))
    const result = host.call((raft) => raft.proposeMembership({ voters, learners }))
    if (result.kind === 'accepted') this.membershipChanges++
  }

  /** Partitions at random, or isolates one replica, preferably a leader. */
  #partition(): void {
    const { hosts } = this.#world
    const alone = this.#world.leaderOr(this.#random.pick(hosts))
    if (!this.#random.chance(0.5)) {
      this.#world.setSides(new Map(hosts.map((host) => [host.id, this.#random.below(2)])))
      return
    }
    this.#world.isolate(alone)
    if (this.#random.chance(0.7)) this.#appendWhileIsolated(alone)
  }

  /** Isolates the leader until the others may have elected another, then possibly reconnects it. */
  #deposeLeader(): void {
    const world = this.#world
    const leader = world.awake.find((host) => host.raft.role === 'leader')
    if (leader === undefined) return
    world.isolate(leader)
    this.#appendWhileIsolated(leader)
    for (let ticks = this.#random.below(3 * this.#plan.electionTicks); ticks > 0; ticks--) {
      for (const host of world.awake) if (host !== leader) host.call((raft) => raft.tick())
      for (let left = this.#random.below(30); left > 0; left--) {
        world.deliverSome()
        for (const host of world.awake) host.takeAllReadys()
        world.persistSome(this.#random.pick(world.awake))
      }
    }
    world.propose(world.leaderOr(leader))
    if (this.#random.chance(0.5)) world.setSides(null)
  }

  /**
   * Partitions a leader and one voter from the others, which elect another leader. That voter then hears from
   * both at once.
   */
  #rivals(): void {
    const world = this.#world
    const leader = world.awake.find((host) => host.raft.role === 'leader')
    const followers = world.awake.filter((host) => host.raft.leader === leader?.id && host !== leader)
    if (leader === undefined || followers.length === 0) return
    const between = this.#random.pick(followers)
    world.setSides(new Map(world.hosts.map((host) => [host.id, Number(host === leader || host === between)])))
    const others = world.awake.filter((host) => host !== leader && host !== between)
    const hasRival = (): boolean => others.some((host) => host.raft.role === 'leader')
    for (let ticks = 4 * this.#plan.electionTicks; ticks > 0 && !hasRival(); ticks--) {
      for (const host of others) host.call((raft) => raft.tick())
      this.#exchangeMessages(others, this.#random.below(10))
    }
    const rivals = [leader, ...others.filter((host) => host.raft.role === 'leader')]
    this.#exchangeMessages([...rivals, between], this.#random.below(4))
    world.setSides(null)
    for (const rival of rivals) this.#appendWhileIsolated(rival)
    if (this.#random.chance(0.8)) world.deliverAllTo(between)
  }

  /**
   * A voter loses the vote that it just gave to a candidate, which pauses before receiving it. The previous
   * leader continues meanwhile.
   */
  #loseVote(): void {
    const world = this.#world
    const leader = world.awake.find((host) => host.raft.role === 'leader')
    const others = this.#random.shuffle(
      world.awake.filter((host) => host.raft.leader === leader?.id && host !== leader),
    )
    const [candidate, voter] = others
    if (leader === undefined || candidate === undefined || voter === undefined || world.paused !== null)
      return
    if (!leader.call((raft) => raft.transferLeadership(candidate.id))) return
    this.#drain(leader)
    world.deliverAllTo(candidate)
    this.#drain(candidate)
    world.paused = candidate.id
    world.deliverAllTo(voter)
    this.#drain(voter)
    world.isolate(candidate)
    if (candidate.raft.role !== 'candidate' || voter.raft.term !== candidate.raft.term) return
    world.crashes++
    voter.crash(voter.pendingWrites, 0)
    this.#corrupt(voter)
    voter.start()
    for (let ticks = this.#random.below(3 * this.#plan.electionTicks); ticks > 0; ticks--) {
      world.propose(leader)
      for (const host of world.awake) {
        world.connectSome(host)
        host.call((raft) => raft.tick())
      }
      this.#exchangeMessages(world.awake, this.#random.below(4))
    }
    world.setSides(null)
    world.paused = null
    if (this.#random.chance(0.8)) world.deliverAllTo(candidate)
  }

  #drain(host: RaftHost): void {
    host.takeAllReadys()
    this.#world.persistAll(host)
    host.takeAllReadys()
  }

  #exchangeMessages(hosts: readonly RaftHost[], rounds: number): void {
    for (let left = rounds; left > 0; left--) {
      this.#world.deliverSome()
      for (const host of hosts) this.#drain(host)
    }
  }

  /** An isolated leader keeps appending entries that will be replaced. */
  #appendWhileIsolated(host: RaftHost): void {
    if (!this.#world.awake.includes(host)) return
    for (let left = this.#random.between(1, 5); left > 0; left--) this.#world.propose(host)
    host.takeAllReadys()
    this.#world.persistSome(host)
  }
}
