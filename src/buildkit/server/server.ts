import type { Duplex } from 'node:stream'
import { Server, ServerCredentials, type ServiceDefinition, type UntypedServiceImplementation } from '@grpc/grpc-js'
import * as services from '#proto/buildkit'
import { serviceDefinition } from '../../common/grpc/index.js'
import { type Clock, forbidden } from '../../common/index.js'
import type { History } from '../history/history.js'
import { withHttp2Alpn } from '../wire/alpn.js'
import { MESSAGE_BYTES_MAX } from '../wire/framing.js'
import type { Bridge } from './bridge.js'
import type { Control } from './control.js'
import { serverStream, unary } from './handlers.js'
import { contentHandlers, historyHandlers } from './history-calls.js'

/** The most calls at once on a connection. A client that builds many targets has several for each. */
const STREAMS_MAX = 1000
const SERVING = 1

const refuse = (): never => {
  throw forbidden('adminRequired', 'only an admin may list or change the build cache and the build history')
}

/** The calls of `Control` that a deployer may make. The cache and the history belong to all builds of the host. */
const deployerHandlers = ({ Solve, Status, ListWorkers, Info }: Control['handlers']): object => ({
  ...{ Solve, Status, ListWorkers, Info },
  DiskUsage: unary(refuse),
  Prune: serverStream(refuse),
  ListenBuildHistory: serverStream(refuse),
  UpdateBuildHistory: unary(refuse),
})

/** Serves BuildKit's services on connections that the API server accepted. */
export class GrpcServer {
  readonly #server = new Server({
    'grpc.max_receive_message_length': MESSAGE_BYTES_MAX,
    'grpc.max_send_message_length': MESSAGE_BYTES_MAX,
    'grpc.max_concurrent_streams': STREAMS_MAX,
  })
  readonly #injector = this.#server.createConnectionInjector(ServerCredentials.createInsecure())

  /** `history` is null for a deployer. */
  constructor(control: Control, bridge: Bridge, history: History | null, clock: Clock) {
    const add = (service: object, handlers: object): void =>
      this.#server.addService(serviceDefinition(service) as ServiceDefinition, handlers as UntypedServiceImplementation)
    if (history) {
      add(services.Control, { ...control.handlers, ...historyHandlers(history, clock) })
      add(services.Content, contentHandlers(history))
    } else add(services.Control, deployerHandlers(control.handlers))
    add(services.LLBBridge, bridge.handlers)
    add(services.Health, { Check: unary(async () => services.HealthCheckResponse.create({ status: SERVING })) })
  }

  accept(socket: Duplex): void {
    this.#injector.injectConnection(withHttp2Alpn(socket))
  }

  close(): void {
    this.#injector.destroy()
    this.#server.forceShutdown()
  }
}
