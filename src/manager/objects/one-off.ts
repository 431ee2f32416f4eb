import { type Service, ServiceSpec, type Task } from '#proto'
import { COMPOSE_LABELS } from '../../common/api/compose-host.js'
import { STACK_LABEL } from '../../common/index.js'
import { isOfProject } from '../../common/rules/listening.js'
import { ONE_OFF_TASKS, type ReadView } from './store-contract.js'

/** Returns the tasks of `service run`, of all services. */
export const oneOffTasks = (view: Pick<ReadView, 'tasksOfService'>): readonly Task[] =>
  view.tasksOfService(ONE_OFF_TASKS)

/** Returns a service of one replica that counts against a quota as the one-off task does. Its volumes count for its service. */
export const oneOffQuotaSpec = ({ id, spec, serviceAnnotations }: Task): ServiceSpec =>
  ServiceSpec.create({
    annotations: { name: `${serviceAnnotations?.name} (run ${id})`, labels: serviceAnnotations?.labels ?? {} },
    task: spec && { ...spec, container: null },
    mode: { replicated: { replicas: 1 }, global: null, replicatedJob: null, globalJob: null },
  })

/**
 * Whether this is a one-off service: one without replicas, which `compose run` creates for a service that is not deployed.
 * It is no part of its stack's revisions, and is removed after its one-off task.
 */
export const isOneOffService = (spec: ServiceSpec | null | undefined): boolean =>
  spec?.annotations?.labels[COMPOSE_LABELS.isOneOff] === 'True' &&
  spec.mode?.replicated?.replicas === 0 &&
  isOfProject(spec.task)

/** Whether `shoal deploy` has made the service for this project. */
export const isProjectService = ({ spec, pendingDelete }: Service, project: string): boolean =>
  spec?.annotations?.labels[STACK_LABEL] === project &&
  !pendingDelete &&
  isOfProject(spec.task) &&
  !isOneOffService(spec)
