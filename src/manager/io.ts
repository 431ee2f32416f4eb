import type * as grpc from '@grpc/grpc-js'
import { type DialGrpc, dialGrpc, type GrpcServer, listenGrpc } from '../common/grpc/index.js'
import { createRaftNode, type Disk, nodeDisk } from '../raft/index.js'
import { systemTransport } from './alerts/sender.js'
import type { Transport } from './alerts/webhook.js'
import type { LoopModules } from './feature/index.js'

export type ServiceRegistry = Pick<grpc.Server, 'addService'>
export type Listener = Pick<GrpcServer, 'setIdentity' | 'hasWaitingConnections' | 'close'>

/** How a manager reaches other nodes, servers and its disk. The simulation of the cluster replaces all of it. */
export interface ManagerIo extends Pick<LoopModules, 'acme'> {
  listen(
    options: Omit<Parameters<typeof listenGrpc>[0], 'register'> & { register(server: ServiceRegistry): void },
  ): Promise<Listener>
  readonly dial: DialGrpc
  readonly createRaftNode: typeof createRaftNode
  readonly webhook: Transport
  /** For files beside the Raft log. */
  readonly disk: () => Pick<Disk, 'makeDirectory' | 'readFile' | 'replaceFile' | 'list' | 'remove' | 'freeBytes'>
}

export const SYSTEM_IO: ManagerIo = {
  listen: listenGrpc,
  dial: dialGrpc,
  createRaftNode,
  webhook: systemTransport,
  disk: nodeDisk,
}
