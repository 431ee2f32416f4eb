import type { Caller, ConfigSpec, NetworkSpec, SecretSpec, Service, ServiceSpec } from '#proto'
import type { Clock } from '../../../common/index.js'
import type { Logger } from '../../../common/log.js'
import type { PlannedSpecs } from '../../feature/index.js'
import type { ReadView, Store, Transaction } from '../../store/index.js'

/** The changes of the control API that a deployment makes, with all their checks. Lists of strings are warnings. */
export interface StackWriter {
  createService(tx: Transaction, spec: ServiceSpec, caller: Caller | null, planned: PlannedSpecs): readonly string[]
  updateService(
    tx: Transaction,
    service: Service,
    spec: ServiceSpec,
    caller: Caller | null,
    planned: PlannedSpecs,
  ): readonly string[]
  /** Takes only the registry credentials from `spec`. */
  storeLogin(tx: Transaction, service: Service, spec: ServiceSpec, caller: Caller | null): void
  removeService(tx: Transaction, service: Service, caller: Caller | null): void
  serviceWarnings(view: ReadView, service: Service): readonly string[]
  /** Creates the object, or a version of an existing secret or config. Returns its id. */
  put(tx: Transaction, resource: Resource, caller: Caller | null): string
  remove(kind: Resource['kind'], id: string, caller: Caller | null): Promise<void>
  /** Returns whether another transaction has to continue. */
  removeOutdatedPayloads(tx: Transaction, stack: string): boolean
}

/** What a deployment creates for its services. */
export type Resource =
  | { readonly kind: 'network'; readonly spec: NetworkSpec }
  | { readonly kind: 'secret' | 'config'; readonly spec: SecretSpec | ConfigSpec }

export interface DeploymentModules {
  readonly store: Store
  readonly clock: Clock
  readonly logger: Logger
  readonly writer: StackWriter
}
