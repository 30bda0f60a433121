/** gRPC's standard health service, for load balancers and Kubernetes probes. It reports what `/readyz` does. */
import { fileURLToPath } from 'node:url'
import type { GrpcService } from '../env-node/grpc-service.ts'
import { Status, StatusError } from '../env-node/grpc-status.ts'

const SERVING = 1
const NOT_SERVING = 2

/** `services`: the other services of the port, which a check may name. */
export function healthService(services: readonly GrpcService[], isReady: () => boolean): GrpcService {
  return {
    file: fileURLToPath(new URL('../../protocols/health.proto', import.meta.url)),
    name: 'grpc.health.v1.Health',
    isPublic: true,
    call: async (_method, request) => {
      const { service } = request as { readonly service: string }
      if (service !== '' && !services.some(({ name }) => name === service))
        throw new StatusError(Status.notFound, 'unknown service')
      return { status: isReady() ? SERVING : NOT_SERVING }
    },
  }
}
