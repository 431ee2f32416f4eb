import type { FastifyInstance } from 'fastify'
import {
  MaintenanceKind,
  type MaintenanceOperation,
  OperationState,
  StartMaintenanceRequest,
  StepPhase,
  UpgradePackage,
} from '#proto'
import { invalid, rfc3339 } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import type { MaintenanceApi } from '../../manager/index.js'
import { type ShapeOf, strictObject } from '../body.js'
import type { ApiModules } from '../contract.js'

/** How many packages an upgrade can have, and how many characters of a package's name are kept. */
const PACKAGE_LIMITS = { count: 8, nameLength: 1024 } as const

/** A package that was uploaded to this manager. */
interface PackageReference {
  readonly Digest?: string | null
  /** Its path on the client, for messages. */
  readonly Name?: string | null
}

interface UpgradeBody {
  readonly Packages?: PackageReference[] | null
  readonly Version?: string | null
  readonly Rollback?: boolean | null
  readonly NoRollback?: boolean | null
  readonly DryRun?: boolean | null
}
const UPGRADE_BODY: ShapeOf<UpgradeBody> = {
  Packages: [{ Digest: 'string', Name: 'string' }],
  Version: 'string',
  Rollback: 'boolean',
  NoRollback: 'boolean',
  DryRun: 'boolean',
}

interface RebootBody {
  readonly Nodes?: string[] | null
  readonly IfRequired?: boolean | null
  readonly AllowDowntime?: boolean | null
  readonly DryRun?: boolean | null
}
const REBOOT_BODY: ShapeOf<RebootBody> = {
  Nodes: 'string[]',
  IfRequired: 'boolean',
  AllowDowntime: 'boolean',
  DryRun: 'boolean',
}

const KINDS: Readonly<Record<MaintenanceKind, string>> = {
  [MaintenanceKind.KIND_UPGRADE]: 'upgrade',
  [MaintenanceKind.KIND_ROLLBACK]: 'rollback',
  [MaintenanceKind.KIND_REBOOT]: 'reboot',
}
const STATES: Readonly<Record<OperationState, string>> = {
  [OperationState.OPERATION_RUNNING]: 'running',
  [OperationState.OPERATION_PAUSED]: 'paused',
  [OperationState.OPERATION_COMPLETED]: 'completed',
  [OperationState.OPERATION_CANCELLED]: 'cancelled',
}
const PHASES: Readonly<Record<StepPhase, string>> = {
  [StepPhase.STEP_PENDING]: 'pending',
  [StepPhase.STEP_DOWNLOADING]: 'downloading',
  [StepPhase.STEP_DOWNLOADED]: 'downloaded',
  [StepPhase.STEP_INSTALLING]: 'installing',
  [StepPhase.STEP_MANUAL]: 'manual',
  [StepPhase.STEP_DRAINING]: 'draining',
  [StepPhase.STEP_REBOOTING]: 'rebooting',
  [StepPhase.STEP_VERIFYING]: 'verifying',
  [StepPhase.STEP_DONE]: 'done',
  [StepPhase.STEP_SKIPPED]: 'skipped',
  [StepPhase.STEP_FAILED]: 'failed',
}

/** Upgrades and reboots of the swarm's nodes (docs/api.md). */
export function registerMaintenance(app: FastifyInstance, m: ApiModules): void {
  const maintenance = (): MaintenanceApi => m.cluster.features().maintenance
  const start = async (request: StartMaintenanceRequest, isDryRun: boolean): Promise<object> => {
    if (!isDryRun) return { ...operationJson(await maintenance().start(request)), Blockers: [] }
    const { operation, blockers } = await maintenance().plan(request)
    return { ...operationJson(operation), State: 'planned', Blockers: blockers }
  }

  app.post('/shoal/swarm/upgrade', async (request) => {
    const { Version, Packages, Rollback, NoRollback, DryRun } = strictObject<UpgradeBody>(
      request.body ?? {},
      UPGRADE_BODY,
      'upgrade request',
    )
    if (Rollback && (Version || NoRollback))
      throw invalid(
        'badRollback',
        'a rollback returns each node to its previous version: leave out Version and NoRollback',
      )
    if (Rollback && Packages?.length)
      throw invalid('badRollback', 'a rollback uses the packages that the nodes have kept: leave out Packages')
    const packages = await describePackages(m, Packages ?? [])
    const kind = Rollback ? MaintenanceKind.KIND_ROLLBACK : MaintenanceKind.KIND_UPGRADE
    const fields = { kind, packages, version: Version || (packages[0]?.version ?? ''), noRollback: NoRollback ?? false }
    return start(StartMaintenanceRequest.create(fields), DryRun ?? false)
  })

  app.post('/shoal/swarm/upgrade/finalize', async () => ({ Version: (await maintenance().finalize()).version }))

  app.delete('/shoal/swarm/upgrade', async () => operationJson(await maintenance().cancel({ isReboot: false })))

  app.post('/shoal/swarm/reboot', async (request) => {
    const body = strictObject<RebootBody>(request.body ?? {}, REBOOT_BODY, 'reboot request')
    const fields = {
      kind: MaintenanceKind.KIND_REBOOT,
      nodes: body.Nodes ?? [],
      ifRequired: body.IfRequired ?? false,
      allowDowntime: body.AllowDowntime ?? false,
    }
    if (fields.nodes.includes('')) throw invalid('badNode', 'a node name is empty: give a host name or an ID')
    return start(StartMaintenanceRequest.create(fields), body.DryRun ?? false)
  })

  app.delete('/shoal/swarm/reboot', async () => operationJson(await maintenance().cancel({ isReboot: true })))

  app.get('/shoal/swarm/maintenance', async () => {
    const { operation, unfinalized, nextRebootMs } = await maintenance().status()
    return {
      Operation: operation && operationJson(operation),
      Unfinalized: unfinalized && { Version: unfinalized.version, FinalizeAt: timeJson(unfinalized.finalizeMs) },
      NextReboot: timeJson(nextRebootMs),
    }
  })
}

/** Reads the version and the architecture of each package from its uploaded file. */
async function describePackages(m: ApiModules, references: readonly PackageReference[]): Promise<UpgradePackage[]> {
  if (references.length > PACKAGE_LIMITS.count)
    throw invalid('badPackages', `${references.length} packages are too many: give one for each architecture`)
  return Promise.all(
    references.map(async (reference) => {
      const { Digest, Version, Architecture } = await m.packageUploads.inspect(reference?.Digest ?? '')
      const name = printable(reference.Name || Digest, PACKAGE_LIMITS.nameLength)
      return UpgradePackage.create({ name, digest: Digest, version: Version, architecture: Architecture })
    }),
  )
}

const timeJson = (ms: number): string | null => (ms === 0 ? null : rfc3339(ms))

const operationJson = (operation: MaintenanceOperation): object => ({
  ID: operation.id,
  Kind: KINDS[operation.kind],
  Version: operation.version,
  State: STATES[operation.state],
  Message: operation.message,
  Command: operation.command,
  Steps: operation.steps.map((step) => ({
    NodeID: step.nodeId,
    Hostname: step.hostname,
    Phase: PHASES[step.phase],
    From: step.fromVersion,
    To: step.toVersion,
    Manual: step.isManual,
    Note: step.note,
    ...(step.packageDigest !== '' && { Package: step.packageDigest }),
  })),
})
