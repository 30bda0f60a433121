/**
 * The key-value state machine behind the Redis protocol on a real socket, without a WAL, engine or replicas. It tests
 * the replies of commands, not durability.
 */
import { type AddressInfo, createServer, type Socket } from 'node:net'
import type { Done, NeedTime } from '../../../src/base/machine.ts'
import {
  clientCommandOf,
  type ParsedCommand,
  type ParsedTransaction,
} from '../../../src/redis/data-request.ts'
import { REDIS_COMMANDS } from '../../../src/redis/redis-commands.ts'
import type { KvCommand } from '../../../src/state/keys/command.ts'
import { createKvMachine } from '../../../src/state/keys/machine.ts'
import type { Reply } from '../../../src/state/keys/reply.ts'
import { createMachineHost } from '../../support/machine-host.ts'
import type { RunningServer } from './redis-server.ts'
import { connectStubbed, createStubServer } from './stub-connection.ts'

const EXPIRE_LIMIT = 1000

export async function startMachineEndpoint(): Promise<RunningServer> {
  const machine = createKvMachine()
  const host = createMachineHost(machine)
  let timeMs = 0
  let seed = 1

  const nextContext = () => {
    timeMs = Math.max(timeMs, Date.now())
    seed = (Math.imul(seed, 1_664_525) + 1_013_904_223) >>> 0
    return { timeMs, seed, machineVersion: machine.version, scope: '' }
  }
  const query = (command: KvCommand): Done<Reply> | NeedTime =>
    host.query(command, { timeMs, seed, machineVersion: machine.version, scope: '', clockMs: Date.now() })

  // Like a leader, serves reads from the applied state unless the state machine's clock must advance first.
  const transact = (request: ParsedTransaction, respond: (reply: Reply) => void): void => {
    const { kind, watches } = request
    const commands = request.commands.map(({ args }) => args)
    const databases = request.commands.map(({ database = 0 }) => database)
    respond(host.execute({ kind, watches, commands, databases, session: null }, nextContext()).reply)
  }
  const execute = (request: ParsedCommand, respond: (reply: Reply) => void): void => {
    const command = clientCommandOf(request)
    if (!request.info.flags.includes('readonly')) {
      respond(host.execute(command, nextContext()).reply)
      return
    }
    let outcome = query(command)
    while (outcome.kind === 'needTime') {
      host.execute({ kind: 'advanceTime' }, nextContext())
      outcome = query(command)
    }
    respond(outcome.reply)
  }

  const facts = createStubServer(REDIS_COMMANDS)
  const sockets = new Set<Socket>()
  const server = createServer((socket) => {
    sockets.add(socket)
    const client = connectStubbed(facts, execute, { transact })
    socket.on('data', (chunk: Buffer) => {
      client.connection.receive(chunk)
      do client.endTurn()
      while (client.isWaiting)
      host.execute({ kind: 'expireDue', limit: EXPIRE_LIMIT }, nextContext())
      const output = client.take()
      if (output !== '') socket.write(output, 'latin1')
      if (client.events.includes('end')) socket.end()
    })
    socket.on('error', () => {})
    socket.on('close', () => {
      sockets.delete(socket)
      client.connection.closed()
    })
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const { port } = server.address() as AddressInfo
  return {
    endpoint: { host: '127.0.0.1', port },
    stop: async () => {
      for (const socket of sockets) socket.destroy()
      await new Promise<void>((resolve) => server.close(() => resolve()))
    },
  }
}
