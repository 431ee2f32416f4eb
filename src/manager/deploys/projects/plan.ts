// The plan of a project's deploy (docs/internals/projects.md, "The plan"). Pure.

import {
  DeploymentPhase,
  type DeploymentStep,
  type DeployRequest,
  PlannedConversion,
  type PlannedImport,
  ProjectDeployment,
  type ProjectRecord,
  type Takeover,
  type UpdateVerification,
} from '#proto'
import { STEP_ACTIONS } from '../../../common/api/deployment.js'
import type { PhaseName, PlanJson, Removal } from '../../../common/api/project-plan.js'
import { standbyIntervalMs } from '../../../common/index.js'
import { selectedNodes } from '../../gateway/gateway-nodes.js'
import type { ObservedService } from '../../releases/index.js'
import { withCodeDigests } from '../../releases/index.js'
import type { ReadView } from '../../store/index.js'
import { servicesOf } from '../stacks/steps.js'
import { checkDefinition, originsOfFiles } from './absence.js'
import type { PlanContext, PlanInput } from './contract.js'
import { describeConversion, neededConversions, protectionRestart } from './conversions.js'
import { replacingDomains } from './domains-phase.js'
import { checkOtherData } from './first-deploy.js'
import { planHostPaths, storedHostPaths } from './host-paths.js'
import { checkEndedImports, planImport } from './imports.js'
import { isOnlyInSwarm } from './kept-images.js'
import { planFiles, planSource } from './local-paths.js'
import { checkOneNode } from './one-node.js'
import { checkPartialTakeover, checkUnaffected, withOtherServices } from './partial.js'
import { dataGroupName, shortageOf } from './pending-protection.js'
import { type PhaseNeeds, phaseOrder } from './phase-order.js'
import { mountsOf } from './record.js'
import { hostnamesOf, removalsOf, specsWith } from './removals.js'
import { planTakeover } from './takeover-plan.js'
import { checkTestService } from './test-service.js'

/** The plan of a project's deploy, both as the user sees it and as the leader stores it. */
export interface ProjectPlan {
  readonly json: PlanJson
  /** The project's part of the deployment, or null for a deployment without a manifest. */
  readonly deployment: ProjectDeployment | null
  readonly takeover: Takeover | null
  readonly phaseNeeds: PhaseNeeds
  readonly verification?: UpdateVerification
  /** What the nodes know about the running services, if the plan says how a rehearsal verifies them. */
  readonly observed?: ReadonlyMap<string, ObservedService> | undefined
}

/** Plans a deploy of a checkout. `steps` are those of the request's services. @throws conflict with the refusal */
export function planProject(input: PlanInput, steps: readonly DeploymentStep[], newVersion: () => string): ProjectPlan {
  const { view, request, checkout, facts } = input
  const { stack } = request
  const context: PlanContext = {
    ...input,
    stack,
    isDeployed: servicesOf(view, stack).length > 0,
    warnings: [],
    kept: [],
    removals: [],
  }
  const takeover = planTakeover(context, newVersion)
  checkPartialTakeover(context, takeover)
  checkTestService(view, request)
  const hostPaths = checkout.HostPaths.map((paths) => planHostPaths(context, paths, takeover.host))
  const paths = [
    ...checkout.Files.map((local) => planFiles(context, local)),
    ...checkout.Sources.map((local) =>
      planSource(context, { local, steps, from: takeover.copies.find(({ volume }) => volume === local.Volume) }),
    ),
  ]
  const imports = checkout.Imports.map((wanted) => planImport(context, wanted, { steps, takeover, newVersion }))
  const copies = imports.flatMap(({ copy }) => copy ?? [])
  checkOtherData(context, takeover.host !== null)
  const pendingLabels = pendingLabelsOf(context)
  const removals = steps.length > 0 ? [...plannedRemovals(input, steps, copies), ...context.removals] : []
  checkDefinition(context, { steps, removals })
  checkEndedImports(view, input.request.stack, steps)
  const specs = request.services.map(({ spec }) => spec!)
  const conversions = neededConversions(view, { specs, nodeId: takeover.host?.NodeID })
  checkUnaffected(context, { steps, paths: paths.map(({ plan }) => plan), conversions })
  // Without a rollback the change stays, and its tasks start once the user has moved the volume.
  if (request.options?.rollbackOnFailure) checkOneNode(view, steps, conversions)
  // An upload is done by the time of the last plan.
  const sent = [
    ...paths.flatMap(({ plan, upload }) => (upload ? plan.Source : [])),
    ...checkout.Sources.flatMap(({ Volume, IsSent }) => (IsSent ? Volume : [])),
  ]
  const replacesPorts = replacingDomains(steps).length > 0
  const phaseNeeds: PhaseNeeds = {
    // A gateway that waits for the project's port 80 cannot serve before that is closed.
    awaitsDomains: replacesPorts && !takeover.stored && selectedNodes(view).length > 0,
    takeover: takeover.stored,
    converts: conversions.length > 0,
    convertsLast: conversions.some(({ regrouped }) => regrouped.some((name) => sent.includes(name))),
    imports: copies.length > 0,
    hasStandby: hasStandby(request),
    needsSpareImage: needsSpareImage(view, steps),
  }
  const phases = phaseOrder(phaseNeeds)
  // The services of an inactive profile keep their paths.
  const inactive = new Set(
    request.retained.flatMap((name) => mountsOf(view.byName('service', name)?.spec ?? null).map((m) => m.source)),
  )
  const retained = (input.record?.manifest?.paths ?? []).filter(
    ({ path, source, version }) =>
      (inactive.has(source) || inactive.has(version)) && !paths.some(({ stored }) => stored.path === path),
  )
  return {
    json: {
      ...planOfServices(steps, removals),
      Paths: paths.map(({ plan }) => plan),
      Uploads: paths.flatMap(({ upload }) => upload ?? []),
      HostPaths: hostPaths,
      Imports: imports.map(({ plan }) => plan),
      PendingLabels: pendingLabels,
      Takeover: takeover.plan,
      Conversions: conversions.map((conversion) =>
        describeConversion(conversion, facts.dataBytes.get(conversion.name)),
      ),
      Phases: phases,
      Kept: context.kept,
      Warnings: context.warnings,
      ComparesMigrations: true,
    },
    deployment: ProjectDeployment.create({
      manifest: withOtherServices(context, {
        ...input.manifest,
        origins: originsOfFiles(context, input.manifest),
        paths: [
          ...[...paths, ...imports].map(({ stored }) => stored),
          ...retained,
          ...hostPaths.flatMap(storedHostPaths),
        ],
        pendingLabels: [...pendingLabels],
        code: withCodeDigests(input.manifest.code, specsWith(view, stack, steps, 'spec')),
      }),
      phases: storedPhases(phases),
      imports: copies,
      conversions: conversions.map(({ name, regrouped, labels, nodeId }) =>
        PlannedConversion.create({ name, regrouped, labels, nodeId }),
      ),
    }),
    takeover: takeover.stored,
    phaseNeeds,
  }
}

/**
 * Plans a deployment of a project's stack that has no checkout: a rollback, a deploy by another client, or one that the leader
 * starts with the manifest of its record.
 */
export function planWithoutCheckout(
  input: { readonly view: ReadView; readonly request: DeployRequest; readonly record: ProjectRecord | null },
  steps: readonly DeploymentStep[],
): ProjectPlan {
  const { request } = input
  const manifest = request.project?.manifest
  const phaseNeeds: PhaseNeeds = { hasStandby: Boolean(manifest) && hasStandby(request) }
  const phases = phaseOrder(phaseNeeds)
  return {
    json: { ...planOfServices(steps, plannedRemovals(input, steps)), Phases: phases },
    deployment: manifest
      ? ProjectDeployment.create({ manifest, isAmendment: true, phases: storedPhases(phases) })
      : null,
    takeover: null,
    phaseNeeds,
  }
}

const planOfServices = (steps: readonly DeploymentStep[], Removals: readonly Removal[]): PlanJson => ({
  Paths: [],
  Uploads: [],
  HostPaths: [],
  Imports: [],
  PendingLabels: [],
  Takeover: null,
  Services: steps.map(({ name, action, isForced }) => ({
    Name: name,
    Action: STEP_ACTIONS[action],
    ...(isForced && { Forced: true }),
  })),
  CreatedStopped: steps.filter(({ stops }) => stops).map(({ name }) => name),
  Started: steps.filter(({ starts }) => starts).map(({ name }) => name),
  Restart: protectionRestart(steps),
  Conversions: [],
  Phases: [],
  Kept: [],
  Removals,
  Warnings: [],
})

function plannedRemovals(
  { view, request: { stack, project, prune, options }, record }: Pick<PlanInput, 'view' | 'request' | 'record'>,
  steps: readonly DeploymentStep[],
  imports: readonly PlannedImport[] = [],
): Removal[] {
  const before = servicesOf(view, stack).map(({ spec }) => spec!)
  const recorded = before.length === 0 && !project?.isPartial ? record?.manifest?.paths : []
  const after = specsWith(view, stack, steps, 'spec')
  const pruned = prune && !options?.rollbackTo ? steps.flatMap(({ name, spec }) => (spec ? [] : name)) : []
  return removalsOf({ before, after, imports, pruned, hostnames: hostnamesOf(view, stack) }, recorded)
}

function pendingLabelsOf({ view, stack, checkout, warnings }: PlanContext): readonly string[] {
  const data = checkout.Volumes.filter(({ Group }) => Group === dataGroupName(stack)).map(({ Name }) => Name)
  const users = checkout.Services.filter(({ Mounts }) => Mounts.some(({ Source }) => data.includes(Source)))
  const constraints = users.flatMap(({ Constraints }) => Constraints)
  const addCommand = checkout.AddManagerCommand
  const shortage = shortageOf(view, { stack, labels: checkout.VolumeLabels, constraints, addCommand })
  if (shortage) warnings.push({ Code: shortage.code, Message: shortage.message })
  return shortage?.labels ?? []
}

const hasStandby = ({ services }: DeployRequest): boolean =>
  services.some(({ spec }) => mountsOf(spec).some((mount) => standbyIntervalMs(mount.volumeLabels) > 0))

const needsSpareImage = (view: ReadView, steps: readonly DeploymentStep[]): boolean =>
  view.list('node').length > 1 &&
  steps.some(({ spec }) => spec?.task?.container && isOnlyInSwarm(view, spec.task.container.image))

/** Returns the phases to store. A deployment that only updates services needs no phases. */
const storedPhases = (names: readonly PhaseName[]): DeploymentPhase[] =>
  names.length > 1 ? names.map((name) => DeploymentPhase.create({ name })) : []
