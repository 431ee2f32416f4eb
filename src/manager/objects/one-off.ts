import { ServiceSpec, type Task } from '#proto'
import { ONE_OFF_TASKS, type ReadView } from '../store/contract.js'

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
