import { type Feature, forComponent, started } from '../feature/index.js'
import { AffinityEnforcer } from './affinity-enforcer.js'
import { withStoredHostname } from './hostname-admission.js'
import { affinityProblems } from './problems.js'

/** What the tasks of a Compose project keep of one host: their host names, and a common node for those that need one. */
export const projectTasks: Feature = {
  admission: { mutateService: (view, change) => ({ service: withStoredHostname(view, change), warnings: [] }) },
  problems: [affinityProblems],
  startLoops: (modules) => started(new AffinityEnforcer(forComponent(modules, 'stack-affinity'))),
}
