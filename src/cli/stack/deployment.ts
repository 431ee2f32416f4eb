// Hands a deploy or rollback to the leader.
import { randomUUID } from 'node:crypto'
import {
  type DeploymentJson,
  exceededStackLimit,
  LARGE_ACCEPT_TIMEOUT_MS,
  SINGLE_CALL_LIMITS,
  STACK_BUSY_STATUS,
} from '../../common/api/deployment.js'
import { isUnknownRoute } from '../../common/api/engine-client.js'
import type { PlanJson } from '../../common/api/project-plan.js'
import { systemClock } from '../../common/clock.js'
import type { Project } from '../../compose/index.js'
import { deployedSpec, isJob, replacing, type ServiceStep, STACK } from '../../compose/stack/index.js'
import { type Api, ApiError } from '../api.js'
import { Exit } from '../command.js'
import { Poller } from '../polling.js'
import { credentials, registryAuthHeader, registryOf } from '../registry-auth.js'
import { type DeploymentBody, sizeOf } from './capabilities.js'
import { stackPath } from './history.js'

/** How long the leader may take for the plan of a project, in ms. Nodes compare their volumes meanwhile. */
const PLAN_TIMEOUT_MS = 3 * 60_000

const UNCHANGED = 'No service was removed or changed.'

/** The error of a project's deploy or rollback that has to wait, and then to plan again. */
export class StackBusy extends Exit {
  constructor(
    readonly reason: string,
    readonly stackName: string,
    /** A dry run of this request tells whether the reason still holds. */
    readonly request: DeploymentBody,
  ) {
    super(1, `${reason}\n${UNCHANGED}`)
  }
}

export const isInProgress = ({ State }: DeploymentJson): boolean => State === 'running' || State === 'rolling_back'

/** Returns the deployment's id. With that id the request can be repeated, as after an election. */
export async function startDeployment(
  api: Api,
  stack: string,
  request: DeploymentBody & { readonly ID?: string },
  warn: (text: string) => void,
): Promise<string> {
  const body = { ID: randomUUID(), ...request }
  await submit((path) => api.post(path, { body }), { stack, route: 'deployments' }, body, warn)
  return body.ID
}

/**
 * Fails and warns as `startDeployment` would, and changes nothing. The route is another one, so that an older daemon cannot take
 * it for a deploy. False if the daemon has no dry run.
 */
export async function dryRunDeployment(
  api: Api,
  stack: string,
  body: DeploymentBody,
  warn: (text: string) => void,
): Promise<boolean> {
  const post = (path: string): Promise<Answer> =>
    api.post<Answer>(path, { body }).catch((e: unknown) => {
      if (isUnknownRoute(e)) return { Warnings: [] }
      throw e
    })
  return (await submit(post, { stack, route: 'deployments/dry-run' }, body, warn)).Validated ?? false
}

/** Returns the leader's plan for a project's stack, and changes nothing. Undefined for any other stack. */
export async function fetchPlan(
  api: Api,
  stack: string,
  body: DeploymentBody,
  warn: (text: string) => void,
): Promise<PlanJson | undefined> {
  const post = (path: string): Promise<Answer> =>
    api.post<Answer>(path, { body }).then((answer) => ({ Warnings: [], Plan: answer.Plan }))
  return (await submit(post, { stack, route: 'deployments/dry-run' }, body, warn)).Plan
}

/** The warning of a dry run that the managers have not validated. */
export const UNVALIDATED_WARNING =
  'the dry run has not checked what only the managers can, such as the values of labels, published ports and the nodes for volumes: that needs shoald'

interface Answer {
  readonly Warnings: readonly string[]
  readonly Validated?: boolean
  readonly Plan?: PlanJson | undefined
}

async function submit(
  post: (path: string) => Promise<Answer>,
  { stack, route }: Record<'stack' | 'route', string>,
  body: DeploymentBody,
  warn: (text: string) => void,
): Promise<Answer> {
  const path = `${stackPath(stack)}/${route}`
  const timeoutMs = exceededStackLimit('', sizeOf(body), SINGLE_CALL_LIMITS)
    ? LARGE_ACCEPT_TIMEOUT_MS
    : body.Checkout && PLAN_TIMEOUT_MS
  try {
    const answer = await new Poller({ get: post as Api['get'] }, warn, systemClock, timeoutMs).get<Answer>(path)
    for (const warning of answer.Warnings) warn(warning)
    return answer
  } catch (e) {
    if (!(e instanceof ApiError)) throw e
    if (e.status === STACK_BUSY_STATUS)
      throw new StackBusy(e.message.replace(/^Error response from daemon: /, ''), stack, body)
    throw new Exit(1, `${e.message}\n${UNCHANGED}`)
  }
}

/** The `Services` of a request. `project` has their dependencies. */
export function requestedServices(
  steps: readonly ServiceStep[],
  project: Pick<Project, 'services'>,
  sendsLogin = false,
  keepsImage?: ReadonlyMap<string, unknown>,
): object[] {
  const names = new Map(steps.map((s) => [s.service, s.spec.Name]))
  const logins = new Map<string, string | undefined>()
  const loginFor = (image: string): string | undefined => {
    const registry = registryOf(image)
    if (!logins.has(registry))
      logins.set(registry, credentials(registry) ? registryAuthHeader(image)['X-Registry-Auth'] : undefined)
    return logins.get(registry)
  }
  return steps.map(({ service, spec, old, do: action }) => {
    const kept = action === 'keep' ? old : null
    const pullsNoMore = kept && isJob(spec.Mode) && !kept.Spec.Schedule
    return {
      Spec: kept ? deployedSpec(kept) : action === 'update' ? replacing(old!.Spec, spec) : spec,
      UnchangedAt: kept?.Version.Index,
      ...(keepsImage?.has(spec.Name) && { KeepsImage: true }),
      Force: action === 'update' && (spec.TaskTemplate.ForceUpdate ?? 0) > (old!.Spec.TaskTemplate.ForceUpdate ?? 0),
      RegistryAuth: sendsLogin && !pullsNoMore ? loginFor(spec.Labels[STACK.image] ?? '') : undefined,
      DependsOn: Object.entries(project.services[service]?.depends_on ?? {})
        .filter(([on]) => names.has(on))
        .map(([on, { condition, required = true }]) => ({
          Name: names.get(on),
          Condition: condition,
          Optional: !required,
        })),
    }
  })
}
