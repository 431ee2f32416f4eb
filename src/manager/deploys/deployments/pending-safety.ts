// Assesses the updates of a project as it will be after a deploy, for `shoal protect` and for a plan without a rehearsal.
import { type DeployRequest, Network, Service, type ServiceSpec } from '#proto'
import type { UpdateSafetyJson } from '../../../common/api/update-safety.js'
import { invalid, newObjectId, STACK_LABEL } from '../../../common/index.js'
import { networksOf, stackOf } from '../../objects/index.js'
import { isRestricted, requireStack } from '../../stack-policy/index.js'
import type { ReadView, Transaction } from '../../store/index.js'
import { copyOf } from '../projects/copy-record.js'
import type { ProjectPlan } from '../projects/plan.js'
import { asksForRehearsals, type SafetyInput, updateSafety } from '../rehearsals/update-safety.js'
import { nameOf, serviceNamed, servicesOf } from '../stacks/steps.js'

/** Adds the assessment to the plan of a project whose settings ask for rehearsals. `view` has the deployment's services. */
export function withUpdateSafety(
  view: ReadView,
  { stack, project }: DeployRequest,
  plan: ProjectPlan | null,
): ProjectPlan | null {
  if (!plan || plan.json.UpdateSafety || !project?.checkout || copyOf(view, stack)) return plan
  const { manifest } = project
  if (!asksForRehearsals(manifest)) return plan
  const UpdateSafety = updateSafety({ view, stack, manifest, observed: plan.observed, isPending: true })
  return { ...plan, json: { ...plan.json, UpdateSafety } }
}

/**
 * Assesses a stack with the request's services, networks and manifest. `tx` is a dry run. The services are not validated, so
 * their images, files and secrets need not exist.
 *
 * @throws forbidden; invalid for an object of another stack
 */
export function requestedUpdateSafety(
  tx: Transaction,
  request: DeployRequest,
  observed?: SafetyInput['observed'],
): UpdateSafetyJson {
  const { stack, caller, services, networks, project } = request
  requireStack(caller, stack)
  const specs = services.map(({ spec }) => spec!)
  const foreign = [...specs, ...networks].find((spec) => stackOf(spec) !== stack)
  if (foreign) throw invalid('badDeployment', `${nameOf(foreign)} needs the label ${STACK_LABEL}=${stack}`)
  for (const spec of networks)
    if (!tx.byName('network', nameOf(spec))) tx.create('network', Network.create({ id: newObjectId(), spec }))
  for (const spec of isRestricted(caller) ? withKnownNetworks(tx, stack, specs) : specs) {
    const stored = serviceNamed(tx, stack, nameOf(spec))
    if (stored) tx.update('service', { ...stored, spec })
    else tx.create('service', Service.create({ id: newObjectId(), spec }))
  }
  return updateSafety({ view: tx, stack, manifest: project?.manifest ?? null, observed, isPending: true })
}

/** Drops the other stacks' networks that the stack does not use yet. The result would name their services to a deployer. */
function withKnownNetworks(view: ReadView, stack: string, specs: readonly ServiceSpec[]): ServiceSpec[] {
  const find = (target: string): Network | null => view.get('network', target) ?? view.byName('network', target)
  const used = servicesOf(view, stack).flatMap(({ spec }) => networksOf(spec).map(({ target }) => find(target)))
  const isKnown = (network: Network | null): boolean =>
    !network || stackOf(network.spec) === stack || used.includes(network)
  return specs.map((spec) => ({
    ...spec,
    networks: [],
    task: spec.task && { ...spec.task, networks: networksOf(spec).filter(({ target }) => isKnown(find(target))) },
  }))
}
