import type { Annotations, Network, Service, Task, TaskSpec } from '#proto'
import { DOMAIN_LABEL } from '../../common/rules/domain-labels.js'
import type { ReadView } from './store-contract.js'

const hasLabel = (annotations: Annotations | null | undefined, task: TaskSpec | null | undefined): boolean =>
  (annotations?.labels[DOMAIN_LABEL] ?? task?.container?.labels[DOMAIN_LABEL] ?? '').trim() !== ''

/** Whether the service has domains, so that its tasks join the gateway network. */
export const usesGateway = ({ spec }: Pick<Service, 'spec'>): boolean => hasLabel(spec?.annotations, spec?.task)

/** Whether the task's service had domains when the task was created. */
export const joinsGateway = (task: Task): boolean => hasLabel(task.serviceAnnotations, task.spec)

/** The network between gateways and tasks; null if the cluster has none. */
export const gatewayNetwork = (view: Pick<ReadView, 'list'>): Network | null =>
  view.list('network').find((n) => n.spec?.gateway && !n.pendingDelete) ?? null

/** Whether the cluster uses the feature `gateway-site-options` for more than the stacks in the access log. */
export const usesSiteOptions = (view: Pick<ReadView, 'list' | 'cluster'>): boolean =>
  Boolean(view.cluster()?.gateway?.maintenance.length) ||
  view
    .list('domain')
    .some(
      ({ routes, redirects }) =>
        redirects.some(({ url }) => url) ||
        routes.some(({ options }) => options?.headers.length || options?.rateLimit || options?.compression),
    )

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

/** Returns the A and AAAA records of a name, or null if the lookup has failed. Never rejects. */
export type Lookup = (name: string, resolvers: readonly string[]) => Promise<readonly string[] | null>

/** One of lego's DNS providers, with its settings. */
export interface DnsProvider {
  readonly name: string
  /** For messages: where the variables come from. */
  readonly secretName: string
  readonly variables: Readonly<Record<string, string>>
  readonly resolvers: readonly string[]
  /** How long to wait for a record instead of asking the zone's name servers; 0 to ask them. */
  readonly propagationWaitMs: number
}

/** What determines the TXT record of a DNS-01 challenge (RFC 8555, 8.4). */
export interface DnsChallenge {
  /** Without a wildcard's "*.". */
  readonly name: string
  readonly token: string
  readonly accountKey: string
}

/** Creates the TXT records of DNS-01 challenges. Both methods throw AcmeError, or the signal's reason. */
export interface DnsSolver {
  /** Checks that this host has the provider. It creates no record. */
  checkProvider(provider: DnsProvider, signal: AbortSignal): Promise<void>
  /** Creates the record, calls `use` when it has propagated, and removes it. */
  withRecord<T>(provider: DnsProvider, challenge: DnsChallenge, signal: AbortSignal, use: () => Promise<T>): Promise<T>
}
