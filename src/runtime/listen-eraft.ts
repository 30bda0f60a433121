/** Opens the port for eRaft clients, if one is configured (docs/reference/eraft.md). */
import { fileURLToPath } from 'node:url'
import type { Logger } from '../env/logger.ts'
import type { GrpcListener } from '../env-node/grpc/grpc-server.ts'
import type { GrpcService } from '../env-node/grpc/grpc-service.ts'
import type { PortLimiter } from '../env-node/limits/client-limits.ts'
import type { TlsGate } from '../env-node/network/tls-gate.ts'
import type { EraftServices } from '../server/gateway/eraft/eraft-services.ts'
import { Err } from '../server/gateway/eraft/messages.ts'
import type { OptionValues } from './options/option-table.ts'

const PROTOCOLS = new URL('../../protocols/', import.meta.url)

type Methods = Readonly<Record<string, (request: unknown) => Promise<unknown>>>

/** Null: no port is configured. `services` returns null until the node serves. */
export async function listenEraft(
  { host, 'eraft-port': port }: Pick<OptionValues, 'host' | 'eraft-port'>,
  services: () => EraftServices | null,
  logger: Logger,
  gate?: TlsGate,
  limiter?: PortLimiter,
): Promise<GrpcListener | null> {
  if (port === null) return null
  const { listenGrpc } = await import('../env-node/grpc/grpc-server.ts')
  const serviceIn = (file: string, name: keyof EraftServices): GrpcService => ({
    file: fileURLToPath(new URL(`${file}.proto`, PROTOCOLS)),
    name: `${file}pb.${name}`,
    call: async (method, request) => {
      const service = services()?.[name] as Methods | undefined
      // While the node starts, this error makes the client retry.
      return service === undefined ? { err: Err.wrongLeader } : service[method]?.(request)
    },
  })
  const offered = [
    serviceIn('shardkv', 'ShardKVService'),
    serviceIn('shardctrler', 'ShardCtrlerService'),
    serviceIn('kvraft', 'KVService'),
  ]
  return listenGrpc({ host, port }, offered, logger, gate, limiter)
}
