import { FindImageRequest, NodeState, PermitImageRequest, TunnelEndpoint } from '#proto'
import { unlessAborted } from '../../common/index.js'
import type { NodeProxy } from '../contract.js'
import type { ImageLocator } from '../images/index.js'
import { holdsNode } from '../objects/index.js'
import type { ReadView, Store } from '../store/index.js'
import { findTaskContainer } from './task-containers.js'
import type { TunnelBroker } from './tunnel-broker.js'

interface NodeProxyModules {
  readonly store: Store
  readonly tunnels: TunnelBroker
  readonly images: ImageLocator
}

/** What the Engine API of a manager needs of other nodes. */
export const createNodeProxy = ({ store, tunnels, images }: NodeProxyModules, self: () => string): NodeProxy => ({
  task: (reference) => findTaskContainer(store.view(), reference),
  connect: (nodeId, signal) =>
    signal
      ? tunnels.openWithRetry(nodeId, TunnelEndpoint.ENDPOINT_TASKS, self(), signal)
      : tunnels.open(nodeId, TunnelEndpoint.ENDPOINT_TASKS, self()),
  until: (find, signal) => untilFound(store, find, signal),
  queryImage: (reference) => images.find(FindImageRequest.create({ reference, nodeId: self(), isLook: true })),
  permitImage: (reference, nodeIds) => images.permit(PermitImageRequest.create({ reference, nodeIds: [...nodeIds] })),
  nodes(serviceId) {
    const view = store.view()
    const used =
      serviceId &&
      new Set(
        view
          .tasksOfService(serviceId)
          .filter(holdsNode)
          .map((t) => t.nodeId),
      )
    return view
      .list('node')
      .filter((n) => !used || used.has(n.id))
      .map((n) => ({
        nodeId: n.id,
        hostname: n.description?.hostname || n.id,
        isReady: n.status?.state === NodeState.NODE_READY,
      }))
  },
})

function untilFound<T>(store: Store, find: (view: ReadView) => T | null, signal: AbortSignal): Promise<T> {
  let unsubscribe = (): void => {}
  const found = new Promise<T>((resolve, reject) => {
    const check = (): void => {
      try {
        const result = find(store.view())
        if (result !== null) resolve(result)
      } catch (error) {
        reject(error)
      }
    }
    unsubscribe = store.onCommit(check)
    check()
  })
  return unlessAborted(found, signal).finally(unsubscribe)
}
