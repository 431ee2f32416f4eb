import type { FastifyInstance, FastifyRequest } from 'fastify'
import {
  type DeployedService,
  type Deployment,
  type DeploymentStep,
  DeployRequest,
  type DeployResponse,
  type NetworkSpec,
  ObjectKind,
  type ServiceSpec,
} from '#proto'
import { COMPOSE_PROJECT_LABEL } from '../../common/api/compose-host.js'
import {
  checkStackSize,
  DEPLOYMENT_LIMITS,
  DEPLOYMENT_STATES,
  type DeploymentJson,
  PATH_RESULTS,
  STEP_ACTIONS,
  STEP_STATES,
  type StepJson,
} from '../../common/api/deployment.js'
import type { CopyRequestJson, ManifestJson } from '../../common/api/project.js'
import { type CheckoutJson, PHASE_STATES, type PhaseName, type PlanJson } from '../../common/api/project-plan.js'
import { conflict, forbidden, invalid, ShoalError, STACK_LABEL } from '../../common/index.js'
import { conditionJson } from '../../common/rules/service-condition.js'
import { failedPages, rehearsalJson } from '../../manager/index.js'
import { clientOf } from '../audit/subject.js'
import { object, strictObject } from '../body.js'
import { API_VERSION, type ApiModules } from '../contract.js'
import { withNewerServiceFields } from '../convert/newer-fields.js'
import { CHECKOUT, COPY, copyRequestFrom, MANIFEST, projectRecordJson, projectRequestFrom } from '../convert/project.js'
import { timeJson } from '../convert/proto.js'
import { serviceSpecFrom } from '../convert/service.js'
import type { ServiceSpecBody } from '../convert/service-json.js'
import { withLabelSettings } from '../convert/service-labels.js'
import { SERVICE_BODY } from '../convert/service-shape.js'
import { volumeWarnings } from '../convert/service-volumes.js'
import { configSpecFrom, DATA_SPEC_BODY, secretSpecFrom } from '../convert/swarm.js'
import { bool, int, type Query } from '../query.js'
import { CREATE, type CreateBody, checkConfig, PREDEFINED, swarmSpec } from './networks.js'
import { unnamedVolumeWarnings, warnings, withNetworks } from './services.js'

type P = { Params: { name: string; id: string } }
type Optional<T> = { readonly [K in keyof T]?: T[K] | null }
type DataSpecJson = Parameters<typeof secretSpecFrom>[0]

type ServiceBody = Optional<{
  Spec: object
  DependsOn: Optional<{ Name: string; Condition: string; Optional: boolean }>[]
  Force: boolean
  UnchangedAt: number
  KeepsImage: boolean
  RegistryAuth: string
}>

type Body = Optional<{
  ID: string
  Services: ServiceBody[]
  Networks: CreateBody[]
  Secrets: DataSpecJson[]
  Configs: DataSpecJson[]
  Prune: boolean
  Retain: string[]
  RollbackOnFailure: boolean
  RollbackTo: number
  Rehearse: boolean
  SkipCopy: boolean
  InterruptJobs: boolean
  RestorePoint: string
  KeepData: boolean
  RunJobs: boolean
  TimeoutSeconds: number
  Manifest: Partial<ManifestJson>
  Checkout: Partial<CheckoutJson>
  Copy: Partial<CopyRequestJson>
}>

const DEPENDENCY = { Name: 'string', Condition: 'string', Optional: 'boolean' } as const
const BODY = {
  ID: 'string',
  Services: [
    {
      Spec: 'object',
      DependsOn: [DEPENDENCY],
      Force: 'boolean',
      UnchangedAt: 'number',
      KeepsImage: 'boolean',
      RegistryAuth: 'string',
    },
  ],
  Networks: [CREATE],
  Secrets: [DATA_SPEC_BODY],
  Configs: [DATA_SPEC_BODY],
  Prune: 'boolean',
  Retain: 'string[]',
  RollbackOnFailure: 'boolean',
  RollbackTo: 'number',
  Rehearse: 'boolean',
  SkipCopy: 'boolean',
  InterruptJobs: 'boolean',
  RestorePoint: 'string',
  KeepData: 'boolean',
  RunJobs: 'boolean',
  TimeoutSeconds: 'number',
  Manifest: MANIFEST,
  Checkout: CHECKOUT,
  Copy: COPY,
} as const

/** The deployments of a stack (docs/api.md, "Deployments"). */
export function registerDeployments(app: FastifyInstance, m: ApiModules): void {
  const stacks = () => m.cluster.features().stacks
  const large = { bodyLimit: DEPLOYMENT_LIMITS.bytes }

  app.get('/shoal/stacks/:name/capabilities', () => stacks().capabilities())

  app.get<P>('/shoal/stacks/:name/project', async ({ params }) =>
    projectRecordJson(await stacks().project(params.name)),
  )

  app.delete<P>('/shoal/stacks/:name/copy', async ({ params, caller }, reply) => {
    await stacks().removeCopy(params.name, caller)
    return reply.code(202).send()
  })

  app.get<P>('/shoal/stacks/:name/deployments', async ({ params }) =>
    (await stacks().deployments(params.name)).map((one) => ({ ...deploymentJson(one), Rehearsal: rehearsalJson(one) })),
  )

  app.get<P>('/shoal/stacks/:name/deployments/:id', async ({ params, query }): Promise<DeploymentJson> => {
    const after = int(query as Query, 'after', null)
    const WaitedMs = after === null ? 0 : await stacks().waitForChange(after)
    const { deployment, steps, conditions, version } = await stacks().deployment(params.name, params.id)
    const stepJson = ({ name, action, state, dependencies, message }: DeploymentStep): StepJson => ({
      Name: name,
      Action: STEP_ACTIONS[action],
      State: STEP_STATES[state],
      DependsOn: dependencies.map((d) => d.name),
      Message: message,
      Condition: conditions.has(name) ? conditionJson(conditions.get(name)!) : undefined,
    })
    return {
      ...deploymentJson(deployment),
      Rehearsal: rehearsalJson(deployment),
      FailedPages: failedPages(deployment),
      DataRevision: stacks().dataRevision(deployment),
      DataMismatch: stacks().dataMismatch(deployment),
      Services: steps.map(stepJson),
      ...(deployment.firstStep > 0 && { DeployServices: stacks().deploySteps(deployment).map(stepJson) }),
      ...(after !== null && { Version: version, WaitedMs }),
    }
  })

  app.post<P>('/shoal/stacks/:name/deployments', large, async (http, reply) => {
    const { request, found } = await readRequest(m, http)
    return reply.code(201).send({ ID: request.id, ...answerJson(await stacks().deploy(request), found) })
  })

  app.post<P>('/shoal/stacks/:name/deployments/dry-run', large, async (http) => {
    const { request, found } = await readRequest(m, http)
    return { Validated: true, ...answerJson(await stacks().dryRun(request), found) }
  })

  app.post<P>('/shoal/stacks/:name/update-safety', large, async (http) =>
    stacks().updateSafety((await readRequest(m, http)).request),
  )

  app.post<P>('/shoal/stacks/:name/deployments/cancel', async ({ params, caller, query }, reply) => {
    await stacks().cancelDeployment(params.name, caller, undefined, cancelOptions(query as Query))
    return reply.code(204).send()
  })

  app.post<P>('/shoal/stacks/:name/deployments/:id/cancel', async ({ params, caller, query }, reply) => {
    await stacks().cancelDeployment(params.name, caller, params.id, cancelOptions(query as Query))
    return reply.code(204).send()
  })
}

const cancelOptions = (query: Query): Record<'isForced' | 'keepsData', boolean> => ({
  isForced: bool(query, 'force'),
  keepsData: bool(query, 'keepData'),
})

/** Builds the answer to a deploy request. The plan of a project has all warnings, each with a code. */
function answerJson(response: DeployResponse, found: readonly string[]): { Warnings: string[]; Plan?: PlanJson } {
  const Warnings = [...response.warnings, ...found]
  if (!response.plan) return { Warnings }
  const plan = JSON.parse(response.plan) as PlanJson
  const ofServices = Warnings.map((Message) => ({ Code: 'service', Message }) as const)
  return { Warnings, Plan: { ...plan, Warnings: [...plan.Warnings, ...ofServices] } }
}

const deploymentJson = ({
  id,
  meta,
  author,
  state,
  error,
  rollbackError,
  dataRestore,
  project,
  paths,
}: Deployment): DeploymentJson => ({
  ID: id,
  CreatedAt: meta ? timeJson(meta.createdAt) : undefined,
  Author: author,
  State: DEPLOYMENT_STATES[state],
  Error: error,
  RollbackError: rollbackError,
  ...(paths.length > 0 && {
    Paths: paths.map(({ volume, result, message }) => ({
      Volume: volume,
      Result: PATH_RESULTS[result],
      Message: message,
    })),
  }),
  ...(project?.phases.length && {
    Phases: project.phases.map(({ name, state, message }) => ({
      Name: name as PhaseName,
      State: PHASE_STATES[state],
      Message: message,
    })),
  }),
  ...(dataRestore && {
    DataRestore: { ID: dataRestore.id, Volumes: dataRestore.volumes, Complete: dataRestore.isComplete },
  }),
})

/** Reads a deploy request from its HTTP body. `found` has the warnings about it. */
async function readRequest(
  m: ApiModules,
  http: FastifyRequest<P>,
): Promise<{ request: DeployRequest; found: string[] }> {
  const { params, body, caller } = http
  const found: string[] = []
  const request = {
    ...(await requestFrom(m, params.name, strictObject<Body>(body, BODY, 'deployment'), found)),
    caller,
    client: { ...clientOf(http, false), nodeId: m.cluster.state().nodeId },
  }
  return { request, found }
}

/** Adds the warnings about services to `found`. */
async function requestFrom(m: ApiModules, stack: string, body: Body, found: string[]): Promise<DeployRequest> {
  const { Services, Networks, Secrets, Configs } = body
  checkStackSize(stack, {
    services: Services?.length ?? 0,
    resources: [Networks ?? [], Secrets ?? [], Configs ?? []].flat().length,
  })
  for (const field of ['TimeoutSeconds', 'RollbackTo'] as const)
    if ((body[field] ?? 0) < 0) throw invalid('badBody', `deployment.${field}: ${body[field]} is negative`)
  const filters = [{ key: 'label', values: [`${STACK_LABEL}=${stack}`] }]
  const { objects } = await m.cluster.control().list({ kind: ObjectKind.KIND_SERVICE, filters })
  // A new copy keeps nothing of its former services.
  const stored = new Map(
    (body.Copy?.Source ? [] : objects).map((o) => [o.service!.spec!.annotations?.name, o.service!.spec]),
  )
  if (body.Checkout && !body.Manifest) throw invalid('badBody', 'deployment.Checkout needs a Manifest')
  if (body.Copy && !body.Checkout) throw invalid('badBody', 'deployment.Copy needs a Checkout')
  // The takeover removes the networks of `compose up`, whose names the stack gets.
  const replaced = m.engine.networks
    .networks()
    .flatMap((n) => (body.Manifest && n.scope === 'local' && n.labels[COMPOSE_PROJECT_LABEL] === stack ? n.name : []))
  const services: DeployedService[] = []
  for (const service of Services ?? []) {
    const json = object<ServiceSpecBody>(service.Spec ?? {}, SERVICE_BODY, 'service')
    const old = stored.get(json.Name ?? '') ?? null
    const spec = await specFrom(m, json, service.RegistryAuth ?? '', old, replaced)
    const unchangedAt = service.UnchangedAt ? { index: service.UnchangedAt } : null
    const ofVolumes = old ? volumeWarnings(spec, old) : await unnamedVolumeWarnings(m, spec)
    if (!unchangedAt) found.push(...(warnings(ofVolumes, json) ?? []).map((warning) => `${json.Name}: ${warning}`))
    const dependencies = (service.DependsOn ?? []).map((d) => ({
      name: d.Name ?? '',
      condition: d.Condition || 'service_started',
      isOptional: d.Optional ?? false,
    }))
    services.push({
      spec,
      dependencies,
      isForced: service.Force ?? false,
      unchangedAt,
      keepsImage: service.KeepsImage ?? false,
    })
  }
  return DeployRequest.create({
    id: body.ID ?? '',
    stack,
    options: {
      rollbackOnFailure: body.RollbackOnFailure ?? false,
      rollbackTo: body.RollbackTo ?? 0,
      rehearse: body.Rehearse ?? false,
      skipsCopy: body.SkipCopy ?? false,
      interruptsJobs: body.InterruptJobs ?? false,
      rollbackCause: '',
      timeoutMs: body.TimeoutSeconds == null ? null : Math.min(body.TimeoutSeconds * 1000, Number.MAX_SAFE_INTEGER),
    },
    services,
    networks: await Promise.all((Networks ?? []).map((network) => networkFrom(m, network, replaced))),
    secrets: (Secrets ?? []).map((secret) => secretSpecFrom(secret)),
    configs: (Configs ?? []).map((config) => configSpecFrom(config)),
    restorePoint: body.RestorePoint ?? '',
    keepsData: body.KeepData ?? false,
    runsJobs: body.RunJobs ?? false,
    prune: body.Prune ?? false,
    retained: body.Retain ?? [],
    project: body.Manifest
      ? {
          ...projectRequestFrom(body.Manifest, { ...body.Checkout, NodeID: m.cluster.state().nodeId }),
          copy: body.Copy ? copyRequestFrom(body.Copy) : null,
          skipsRehearsal: body.Rehearse === false,
        }
      : null,
  })
}

async function specFrom(
  m: ApiModules,
  json: ServiceSpecBody,
  auth: string,
  old: ServiceSpec | null,
  replaced: readonly string[],
): Promise<ServiceSpec> {
  try {
    const body = withNewerServiceFields(await withNetworks(m, json, replaced), old, API_VERSION)
    return withLabelSettings(serviceSpecFrom(body, auth), old)
  } catch (cause) {
    const { kind, code, message } = ShoalError.from(cause)
    throw new ShoalError(kind, code, `service ${json.Name}: ${message}`, {}, { cause })
  }
}

async function networkFrom(m: ApiModules, body: CreateBody, replaced: readonly string[]): Promise<NetworkSpec> {
  const name = body.Name ?? ''
  const driver = body.Driver || 'overlay'
  if (PREDEFINED.has(name) || name === 'default')
    throw forbidden('predefinedNetwork', `operation is not permitted on predefined ${name} network`)
  if (driver !== 'overlay' && body.Scope !== 'swarm')
    throw forbidden(
      'notForServices',
      `The network ${name} cannot be used with services. Only networks scoped to the swarm can be used, such as those created with the overlay driver.`,
    )
  if (!replaced.includes(name) && m.engine.networks.networks().some((n) => n.scope === 'local' && n.name === name))
    throw conflict('networkNameInUse', `network with name ${name} already exists`)
  checkConfig(body, driver)
  await m.engine.networks.requireDriver(driver)
  return swarmSpec({ ...body, Name: name }, driver)
}
