import type { Annotations, Network, Service, Task, TaskSpec } from '#proto'
import { DOMAIN_LABEL } from '../../common/domain-labels.js'
import type { ReadView } from '../store/contract.js'

const hasLabel = (annotations: Annotations | null | undefined, task: TaskSpec | null | undefined): boolean =>
  (annotations?.labels[DOMAIN_LABEL] ?? task?.container?.labels[DOMAIN_LABEL] ?? '').trim() !== ''

/** Whether the service has domains, so that its tasks join the gateway network. */
export const usesGateway = ({ spec }: Pick<Service, 'spec'>): boolean => hasLabel(spec?.annotations, spec?.task)

/** Whether the task's service had domains when the task was created. */
export const joinsGateway = (task: Task): boolean => hasLabel(task.serviceAnnotations, task.spec)

/** The network between gateways and tasks; null if the cluster has none. */
export const gatewayNetwork = (view: Pick<ReadView, 'list'>): Network | null =>
  view.list('network').find((n) => n.spec?.gateway && !n.pendingDelete) ?? null

/** Whether the task holds a gateway's address. */
export const isGatewayAttachment = (task: Task): boolean => task.spec?.attachment?.gateway === true

/** What DNS says about a name, and who answers on port 80 of each of its addresses. */
export interface Reachability {
  /** Why there are no addresses; "" if there are some. */
  readonly dnsError: string
  /** `healthId`: of the gateway that answered. If none did, it is "" and `error` says why. */
  readonly addresses: readonly { readonly address: string; readonly healthId: string; readonly error: string }[]
}

/** Finds out how a CA would reach the name. `resolvers`: the DNS servers to ask; none for the host's. Never rejects. */
export type Probe = (name: string, resolvers: readonly string[]) => Promise<Reachability>
