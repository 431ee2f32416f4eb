// What the stored variables add to the acceptance of a deployment (docs/internals/projects.md, "Stored variables").
import { type DeployRequest, type ProjectDeployment, StackEnv } from '#proto'
import type { CheckoutJson } from '../../../common/api/project-plan.js'
import { conflict } from '../../../common/index.js'
import { ENV_CHANGED_TEXT, variableList } from '../../../common/rules/stack-env.js'
import type { ReadView, Transaction } from '../../store/index.js'
import { revisionsOf } from '../stacks/revisions.js'
import { nameOf, servicesOf } from '../stacks/steps.js'
import { deployedEnv, differingNames, pendingNames, unconfirmedNames } from './differences.js'
import { storeEnv } from './update.js'

/** The variables that a deploy has to read, and a number that changes with them. */
export interface EnvOfDeploy {
  readonly env: StackEnv | null
  readonly version: number
}

/** Returns a stack's variables. With `source`, returns those that it has once it is a new copy of that stack. */
export function envOfDeploy(view: ReadView, stack: string, source = ''): EnvOfDeploy {
  const [own, copied] = [view.get('stackEnv', stack), view.get('stackEnv', source)]
  const version = Math.max(own?.meta?.version?.index ?? 0, copied?.meta?.version?.index ?? 0)
  if (!copied) return { env: own, version }
  const kept = own?.variables.filter(({ isInherited }) => !isInherited) ?? []
  const unsetNames = own?.unsetNames ?? []
  const decided = new Set([...kept.map(({ name }) => name), ...unsetNames])
  const inherited = copied.variables.flatMap((v) => (decided.has(v.name) ? [] : { ...v, isInherited: true }))
  return { env: StackEnv.create({ id: stack, variables: [...kept, ...inherited], unsetNames }), version }
}

/**
 * Checks that a deploy of a checkout has read the present variables. Otherwise it could bring back values that another
 * deploy has replaced. @throws conflict `envChanged`
 */
export function checkEnvVersion(view: ReadView, { stack, project }: DeployRequest): void {
  if (!project?.checkout) return
  const { EnvVersion = 0 } = JSON.parse(project.checkout) as CheckoutJson
  if (EnvVersion === envOfDeploy(view, stack, project.copy?.source).version) return
  throw conflict('envChanged', `${ENV_CHANGED_TEXT} of stack ${stack}: run it again`)
}

/** Gives a user's copy the variables of its source. The copy of a rehearsal has finished specifications, and gets none. */
export function copyEnv(tx: Transaction, { stack, project }: DeployRequest): void {
  const source = project?.checkout ? (project.copy?.source ?? '') : ''
  if (tx.get('stackEnv', source)) storeEnv(tx, envOfDeploy(tx, stack, source).env!)
}

/** Adds the variables that a deploy of a checkout has read to its manifest. */
export function withDeployedEnv(
  view: ReadView,
  { stack, project, services }: DeployRequest,
  planned: ProjectDeployment | null,
): ProjectDeployment | null {
  const env = view.get('stackEnv', stack)
  if (!env || !project?.checkout || !planned?.manifest) return planned
  const named = new Set(services.map(({ spec }) => nameOf(spec)))
  const leavesOthers = project.isPartial && servicesOf(view, stack).some(({ spec }) => !named.has(nameOf(spec)))
  const deployed =
    leavesOthers && services.every(({ unchangedAt }) => unchangedAt)
      ? (view.get('projectRecord', stack)?.manifest?.env ?? null)
      : deployedEnv(env, leavesOthers ? pendingNames(view, env) : [])
  return { ...planned, manifest: { ...planned.manifest, env: deployed } }
}

/** Returns the warning of a rollback whose revision has other values than the stored ones. */
export function rollbackEnvWarnings(view: ReadView, { stack, options }: DeployRequest): string[] {
  const env = view.get('stackEnv', stack)
  const revision = env && options?.rollbackTo && revisionsOf(view, stack).find((r) => r.number === options.rollbackTo)
  if (!env || !revision) return []
  const fromShell = env.variables.filter(({ name }) =>
    revision.manifest?.variables.some((variable) => variable.name === name && !variable.isFromFile),
  )
  const names = new Set([...differingNames(view, env, revision), ...unconfirmedNames(view, fromShell, revision)])
  if (names.size === 0) return []
  return [
    `revision ${revision.number} differs from the stored variables in ${variableList([...names].sort())}. The rollback runs the revision's values, and the next deploy the stored ones`,
  ]
}
