// Collects the input of a plan on the leader.

import { randomBytes } from 'node:crypto'
import type { DeploymentStep, DeployRequest } from '#proto'
import type { CheckoutJson } from '../../../common/api/project-plan.js'
import { conflict } from '../../../common/index.js'
import { SampleStore, type SegmentStore } from '../../history/index.js'
import { usesGateway } from '../../objects/index.js'
import type { ReadView, Store } from '../../store/index.js'
import { type MeasuredMemory, readMeasuredMemory } from '../../usage/index.js'
import { checkCopyTarget, withCopy } from '../copies/plan.js'
import { refusal } from '../projects/contract.js'
import { copiesData } from '../projects/copy-record.js'
import { requireComparedCommits, withCheckoutChanges } from '../projects/deployed-checkouts.js'
import { checkRollbackMounts, gatherCopyFacts, gatherFacts } from '../projects/facts.js'
import type { NodeModules } from '../projects/nodes.js'
import { type ProjectPlan, planProject, planWithoutCheckout } from '../projects/plan.js'
import { projectRecord } from '../projects/record.js'
import { observeUndecided } from '../rehearsals/observed-services.js'
import { mayBeRehearsed, withMethod } from '../rehearsals/rehearsal-choice.js'
import { observeActivity } from '../rehearsals/stop-requests.js'
import { asksForRehearsals } from '../rehearsals/update-safety.js'
import { servicesOf } from '../stacks/steps.js'
import { hasUnnamedBackend, isProjectUpdate, withVerification, withVerificationSupport } from '../verification/plan.js'

export interface PlannerModules extends NodeModules {
  readonly store: Store
  readonly history: SegmentStore
}

/** Makes the plan of a request from the present state, and the steps that its services would have. */
export type Planner = (view: ReadView, steps: readonly DeploymentStep[]) => ProjectPlan | null

/** Checks that no containers of the stack are being taken over. @throws conflict `takeoverInProgress` */
export function requireNoTakeover(view: ReadView, stack: string): void {
  if (view.get('projectRecord', stack)?.takeover)
    throw conflict(
      'takeoverInProgress',
      `a takeover of ${stack} from "compose up" is in progress: wait for it with \`shoal stack wait ${stack}\`, or undo it with \`shoal stack cancel ${stack}\``,
    )
}

/** Asks the nodes, and returns the function that plans the request. Its result is null for a stack that is no project. */
export async function preparePlan(
  modules: PlannerModules,
  request: DeployRequest,
  isDryRun: boolean,
): Promise<Planner> {
  const { stack, services } = request
  const before = modules.store.view()
  const isVerified = services.length > 0 && isProjectUpdate(before, request)
  const isMeasured = isVerified && servicesOf(before, stack).some(usesGateway)
  const [planner, memory, activity] = await Promise.all([
    prepareMethod(modules, request, isDryRun),
    isMeasured ? measureMemory(modules) : new Map<string, number>(),
    isMeasured && hasUnnamedBackend(before, stack) ? observeActivity(modules, stack) : null,
  ])
  const inbound = activity?.connections.inbound ?? []
  return (view, steps) => {
    const plan = planner(view, steps)
    if (!plan) return null
    return withVerificationSupport(
      view,
      isVerified ? withVerification({ view, request, steps, memory, inbound }, plan) : plan,
    )
  }
}

async function prepareMethod(modules: PlannerModules, request: DeployRequest, isDryRun: boolean): Promise<Planner> {
  const planner = await prepareSteps(modules, request, isDryRun)
  const isAssessed = mayBeRehearsed(request) || asksForRehearsals(request.project?.manifest ?? null)
  const observed =
    isAssessed && request.services.length > 0 ? await observeUndecided(modules, request.stack) : undefined
  if (!mayBeRehearsed(request)) return observed ? (view, steps) => ({ ...planner(view, steps)!, observed }) : planner
  const [memory, activity] = await Promise.all([
    measureMemory(modules),
    request.services.length > 0 ? observeActivity(modules, request.stack) : undefined,
  ])
  return (view, steps) => withMethod({ view, request, steps, memory, activity }, { ...planner(view, steps)!, observed })
}

const measureMemory = ({ history, clock }: PlannerModules): Promise<MeasuredMemory> =>
  readMeasuredMemory(new SampleStore(history, clock), clock.now())

async function prepareSteps(modules: PlannerModules, request: DeployRequest, isDryRun: boolean): Promise<Planner> {
  const { stack, project } = request
  if (copiesData(request)) return prepareCopyPlan(modules, request, isDryRun)
  await checkRollbackMounts(modules, modules.store.view(), request)
  if (!project?.checkout)
    return (view, steps) => {
      const record = projectRecord(view, stack)
      return record || project ? planWithoutCheckout({ view, request, record }, steps) : null
    }
  const checkout = JSON.parse(project.checkout) as CheckoutJson
  const facts = await gatherFacts(modules, { view: modules.store.view(), request, checkout, isDryRun })
  return (view, steps) => {
    const input = { view, request, manifest: project.manifest!, checkout, record: projectRecord(view, stack), facts }
    const planned = planProject(input, steps, () => randomBytes(8).toString('hex'))
    const plan = withCheckoutChanges(input, planned)
    if (!isDryRun) requireComparedCommits(plan, checkout)
    return isDryRun ? plan : withAcceptedRemovals(plan, checkout)
  }
}

/** Plans a deployment that replaces its stack with a copy, as a first deploy onto the source's data. */
async function prepareCopyPlan(modules: PlannerModules, request: DeployRequest, isDryRun: boolean): Promise<Planner> {
  const { store } = modules
  const { manifest, checkout: text } = request.project!
  checkCopyTarget(store.view(), request)
  const checkout = text === '' ? null : (JSON.parse(text) as CheckoutJson)
  const facts = checkout && (await gatherCopyFacts(modules, { view: store.view(), request, checkout, isDryRun }))
  const memory = await measureMemory(modules)
  return (view, steps) => {
    const input = { view, request, record: null }
    if (!checkout || !facts) return withCopy(view, request, planWithoutCheckout(input, steps), memory)
    const first = planProject({ ...input, manifest: manifest!, checkout, facts }, steps, () => '')
    const plan = withCheckoutChanges({ view, request, checkout }, withCopy(view, request, first, memory))
    return isDryRun ? plan : withAcceptedRemovals(plan, checkout)
  }
}

function withAcceptedRemovals(plan: ProjectPlan, checkout: CheckoutJson): ProjectPlan {
  const added = plan.json.Removals.filter(({ ID }) => !checkout.AcceptedRemovals.includes(ID))
  if (added.length === 0) return plan
  throw refusal(
    `the stack has changed meanwhile, and the deploy would now also remove ${added.map(({ Message }) => Message).join('; ')}. Run it again for a new plan`,
  )
}
