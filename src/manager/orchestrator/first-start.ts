// Tells the tasks of a project's new service which ports they have to open (common/rules/first-start.ts). Pure.
import { FirstStart, PortProtocol, type Service, StartupProbe, StartupWait, type Task } from '#proto'
import { isOfProject } from '../../common/rules/listening.js'
import { EPHEMERAL_PORT_MIN } from '../../common/rules/startup.js'
import { isJob, stackOf } from '../objects/index.js'
import { closingDeployment, runsDataStore } from '../project-policy/index.js'
import type { PlanView } from './service-draft.js'

interface NewTask {
  readonly service: Service
  /** The task that it follows, or else another replica. */
  readonly previous: Task | undefined
  /** What it is expected to do because of that task. */
  readonly probe: StartupProbe | null
}

/** Returns the probe of a new task, with the ports of a first start if no task of its service has finished one. */
export function withFirstStart(view: PlanView, { service, previous, probe }: NewTask): StartupProbe | null {
  const isFirst = service.stableSpec === null && previous?.status?.startup?.wait !== StartupWait.STARTUP_DONE
  const firstStart = isFirst ? firstStartOf(view, service) : null
  return firstStart ? StartupProbe.create({ ...probe, firstStart }) : probe && { ...probe, firstStart }
}

function firstStartOf(view: PlanView, service: Service): FirstStart | null {
  const { spec } = service
  if (!spec || !isOfProject(spec.task) || isJob(service)) return null
  const stack = stackOf(spec)
  // A copy is compared with its source. In a cutover, visitors would wait for a port that may never open.
  if (view.get('projectRecord', stack)?.copy || closingDeployment(view, stack)) return null
  // Nodes report no ephemeral ports.
  const ports = (spec.endpoint?.ports ?? []).flatMap(({ protocol, targetPort }) =>
    protocol === PortProtocol.TCP && targetPort < EPHEMERAL_PORT_MIN ? targetPort : [],
  )
  const isDataStore = runsDataStore({ spec })
  if (ports.length === 0 && !isDataStore) return null
  return FirstStart.create({ ports: [...new Set(ports)], isDataStore })
}
