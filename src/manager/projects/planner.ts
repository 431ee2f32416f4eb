// Collects the input of a plan on the leader.

import { randomBytes } from 'node:crypto'
import type { DeploymentStep, DeployRequest } from '#proto'
import type { CheckoutJson } from '../../common/api/project-plan.js'
import { conflict } from '../../common/index.js'
import type { ReadView, Store } from '../store/index.js'
import { refusal } from './contract.js'
import { gatherFacts } from './facts.js'
import type { NodeModules } from './nodes.js'
import { type ProjectPlan, planProject, planWithoutCheckout } from './plan.js'
import { projectRecord } from './record.js'
import { withRehearsalPlan } from './rehearsal-plan.js'

/** Makes the plan of a request from the present state, and the steps that its services would have. */
export type Planner = (view: ReadView, steps: readonly DeploymentStep[]) => ProjectPlan | null

/** @throws conflict while containers of the stack are being taken over */
export function requireNoTakeover(view: ReadView, stack: string): void {
  if (view.get('projectRecord', stack)?.takeover)
    throw conflict(
      'takeoverInProgress',
      `a takeover of ${stack} from "compose up" is in progress: wait for it with \`shoal stack wait ${stack}\`, or undo it with \`shoal stack cancel ${stack}\``,
    )
}

/** Asks the nodes, and returns the function that plans the request. Its result is null for a stack that is no project. */
export async function preparePlan(
  modules: NodeModules & { readonly store: Store },
  request: DeployRequest,
  isDryRun: boolean,
): Promise<Planner> {
  const planner = await prepareSteps(modules, request, isDryRun)
  if (!request.options?.rehearse) return planner
  return (view, steps) => withRehearsalPlan({ view, request, steps }, planner(view, steps)!)
}

async function prepareSteps(
  modules: NodeModules & { readonly store: Store },
  request: DeployRequest,
  isDryRun: boolean,
): Promise<Planner> {
  const { stack, project } = request
  if (!project?.checkout)
    return (view, steps) => {
      const record = projectRecord(view, stack)
      return record || project ? planWithoutCheckout({ view, request, record }, steps) : null
    }
  const checkout = JSON.parse(project.checkout) as CheckoutJson
  const facts = await gatherFacts(modules, { view: modules.store.view(), request, checkout, isDryRun })
  return (view, steps) => {
    const input = { view, request, manifest: project.manifest!, checkout, record: projectRecord(view, stack), facts }
    const plan = planProject(input, steps, () => randomBytes(8).toString('hex'))
    const added = plan.json.Removals.filter(({ ID }) => !checkout.AcceptedRemovals.includes(ID))
    if (isDryRun || added.length === 0) return plan
    throw refusal(
      `the stack has changed meanwhile, and the deploy would now also remove ${added.map(({ Message }) => Message).join('; ')}. Run it again for a new plan`,
    )
  }
}
