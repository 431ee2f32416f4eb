import {
  type AttachNetworkRequest,
  type AttachNetworkResponse,
  Control,
  type Method,
  type Network,
  ObjectKind,
} from '#proto'
import { callUnary, dialGrpc, type TlsIdentity } from '../../common/grpc/index.js'
import { isKind, type ShoalError, STACK_LABEL, unavailable } from '../../common/index.js'
import type { AttachmentClient, ControlApi } from '../contract.js'
import { isProjectService } from '../objects/index.js'

/** How long one manager may take, in ms. An address is given within 20 s or not at all. */
const CALL_DEADLINE_MS = 25_000

/** On a manager: asks its own API, which finds the leader. */
export const localAttachments = (control: ControlApi): AttachmentClient => ({
  async network(reference) {
    return nullIfNotFound(
      control.get({ kind: ObjectKind.KIND_NETWORK, reference }).then((r) => r.object?.network ?? null),
    )
  },
  attach: (request) => control.attachNetwork(request),
  detach: (taskId) => ignoreNotFound(control.remove({ kind: ObjectKind.KIND_TASK, id: taskId, force: false })),
  async isProjectDeployed(name) {
    const filters = [{ key: 'label', values: [`${STACK_LABEL}=${name}`] }]
    const { objects } = await control.list({ kind: ObjectKind.KIND_SERVICE, filters })
    return objects.some(({ service }) => isProjectService(service!, name))
  },
})

/** On a worker: asks its managers until one answers. */
export function remoteAttachments(options: {
  readonly managers: () => readonly string[]
  readonly identity: () => TlsIdentity
  readonly extraPingTimeoutMs?: number | undefined
}): AttachmentClient {
  const callManager = async <Q, S>(method: Method<Q, S>, request: Q): Promise<S> => {
    let failure: unknown = unavailable('noManager', 'no manager is known to this node')
    for (const address of options.managers()) {
      const client = dialGrpc({ address, identity: options.identity(), extraPingTimeoutMs: options.extraPingTimeoutMs })
      try {
        return await callUnary(client, method, request, { deadlineMs: CALL_DEADLINE_MS })
      } catch (caught) {
        failure = caught
        // A rejection is final, since all managers would reject. Only an unavailable one is worth a retry elsewhere.
        if ((caught as ShoalError).kind !== 'unavailable') throw caught
      } finally {
        client.close()
      }
    }
    throw failure
  }
  return {
    async network(reference) {
      const asked = callManager(Control.Get, { kind: ObjectKind.KIND_NETWORK, reference })
      return nullIfNotFound(asked.then((r) => r.object?.network ?? null))
    },
    attach: (request: AttachNetworkRequest): Promise<AttachNetworkResponse> =>
      callManager(Control.AttachNetwork, request),
    detach: (taskId) =>
      ignoreNotFound(callManager(Control.Remove, { kind: ObjectKind.KIND_TASK, id: taskId, force: false })),
    isProjectDeployed: async (name) => (await callManager(Control.FindProject, { name })).isDeployed,
  }
}

async function nullIfNotFound(lookup: Promise<Network | null>): Promise<Network | null> {
  try {
    return await lookup
  } catch (caught) {
    if (isKind(caught, 'notFound')) return null
    throw caught
  }
}

async function ignoreNotFound(removing: Promise<unknown>): Promise<void> {
  try {
    await removing
  } catch (caught) {
    if (!isKind(caught, 'notFound')) throw caught
  }
}
