import { Halt, type Service, type ServiceSpec } from '#proto'
import { addressTtlMs } from '../../common/rules/address-job.js'
import { isRunOnceJob } from '../../common/rules/runs-once.js'
import type { ReadView } from './store-contract.js'

/** Whether the service is a job that publishes the gateways' addresses. `gateway/address-plan.ts` begins its runs. */
export const isAddressJob = ({ spec }: Pick<Service, 'spec'>): boolean =>
  !!spec?.mode?.replicatedJob && !spec.schedule && addressTtlMs(spec.annotations?.labels) !== null

/** Whether the service is a job that is neither scheduled nor an address job. */
export const runsOnce = ({ mode, schedule, annotations }: ServiceSpec): boolean =>
  isRunOnceJob({
    isReplicatedJob: !!mode?.replicatedJob,
    isGlobalJob: !!mode?.globalJob,
    hasSchedule: !!schedule,
    labels: annotations?.labels,
  })

/** Whether the service is an address job whose present run has no addresses yet, and so must not start. */
export const awaitsAddresses = (service: Service): boolean => isAddressJob(service) && !service.jobStatus?.env.length

/** Returns the address jobs that are neither stopped nor removed. None is active while the gateway is disabled. */
export const activeAddressJobs = (view: Pick<ReadView, 'list' | 'cluster'>): Service[] =>
  view.cluster()?.gateway?.enabled
    ? view.list('service').filter((service) => isAddressJob(service) && !service.pendingDelete && !service.halt)
    : []

/** Returns the services with the address jobs stopped, for a copy of a swarm that must not take over its clients. */
export const withAddressJobsStopped = (services: readonly Service[]): Service[] =>
  services.map((service) => (isAddressJob(service) ? { ...service, halt: Halt.create({ all: true }) } : service))
