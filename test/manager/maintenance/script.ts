// Upgrades and reboots on the simulated cluster.
import test, { type ExecutionContext } from 'ava'
import {
  MaintenanceKind,
  type MaintenanceOperation,
  type MaintenanceStep,
  NodeAvailability,
  NodeMaintenance,
  OperationState,
  StartMaintenanceRequest,
} from '#proto'
import type { MaintenanceApi } from '../../../src/manager/maintenance/index.js'
import { updateNode } from '../../simulation/cluster/commands.js'
import { MINUTE_MS, runScript, ScriptedCluster } from '../../simulation/cluster/scripted-cluster.js'
import { maintenance } from '../../simulation/cluster/workloads/maintenance.js'

/** An operation whose steps have not changed for this long, in ms, waits for a deadline. A boot takes less. */
const STALLED_MS = 40_000

export const upgradeTo = (version: string, noRollback = false): StartMaintenanceRequest =>
  StartMaintenanceRequest.create({ kind: MaintenanceKind.KIND_UPGRADE, version, noRollback })
export const ROLLBACK = StartMaintenanceRequest.create({ kind: MaintenanceKind.KIND_ROLLBACK })
export const reboot = (fields: Partial<StartMaintenanceRequest> = {}): StartMaintenanceRequest =>
  StartMaintenanceRequest.create({ kind: MaintenanceKind.KIND_REBOOT, ...fields })

/** All hosts run 0.2.0, and the first one leads. If none is a manager, m1 is added, and takes no tasks. */
export function testOn(
  names: string,
  title: string,
  script: (t: ExecutionContext, c: MaintenanceScript) => Promise<void>,
): void {
  const hasManager = names.startsWith('m')
  const hosts = [...(hasManager ? [] : ['m1']), ...names.split(' ')]
  test.serial(title, (t) =>
    runScript({ hosts, version: '0.2.0', workloads: [maintenance] }, async (sim) => {
      const c = new MaintenanceScript(sim)
      if (!hasManager) await c.setAvailability('m1', NodeAvailability.DRAIN)
      await c.settle()
      await script(t, c)
    }),
  )
}

export class MaintenanceScript extends ScriptedCluster {
  readonly actions = this.sim.hostActions
  readonly failures = this.sim.hostFailures

  get api(): MaintenanceApi {
    return this.features.maintenance
  }

  get operation(): MaintenanceOperation {
    return this.sim.view().cluster()!.maintenance!.operation!
  }

  step(name: string): MaintenanceStep {
    return this.operation.steps.find((step) => step.hostname === name)!
  }

  /** Of the installed packages. */
  versions(): string[] {
    return this.sim.hosts.map((host) => host.version)
  }

  /** The hosts that have begun the action, in order. */
  did(action: 'download' | 'install' | 'reboot'): string[] {
    return this.actions.filter((text) => text.startsWith(action)).map((text) => text.split(' ')[1]!)
  }

  problems(): string[] {
    return this.sim
      .problems()
      .filter(({ kind }) => kind === 'maintenance_paused' || kind === 'reboot_required')
      .map(({ kind, cause, remedy }) => `${kind}: ${cause} | ${remedy}`)
  }

  async setAvailability(name: string, availability: NodeAvailability): Promise<void> {
    await this.sim.retry(() => updateNode(this.sim, this.host(name), { availability }))
  }

  /** The node reports this instead of what its agent says. */
  reportMaintenance(name: string, fields: Partial<NodeMaintenance>): Promise<void> {
    return this.describe(name, {
      maintenance: NodeMaintenance.create({ ...this.node(name).description!.maintenance, ...fields }),
    })
  }

  async installByHand(name: string, version: string): Promise<void> {
    await Object.assign(this.host(name), { version, description: {} }).restartDaemon()
  }

  /** The agent checks that once a minute. */
  async requireReboot(name: string): Promise<void> {
    this.host(name).rebootRequiredSinceMs = this.now()
    await this.skip(MINUTE_MS)
  }

  until(isMet: () => unknown): Promise<void> {
    return this.sim.until(String(isMet), isMet, 5 * MINUTE_MS)
  }

  /** Starts the operation, and lets time pass until it is not running. */
  async run(request: StartMaintenanceRequest, options?: { hasElections: boolean }): Promise<OperationState> {
    await this.api.start(request)
    return this.finish(options)
  }

  /** With `hasElections`, a new term begins whenever a step has made progress. */
  async finish({ hasElections = false } = {}): Promise<OperationState> {
    const { time, clock } = this.sim
    const seen = new Set<string>()
    for (let changedMs = time.now; this.operation.state === OperationState.OPERATION_RUNNING;) {
      const { steps, message } = this.operation
      const progress = steps.map((step) => [step.phase, step.stableSinceMs > 0]).join()
      if (!seen.has(progress)) {
        seen.add(progress)
        changedMs = time.now
        if (hasElections) await this.elect()
      } else if (time.now - changedMs > 60 * MINUTE_MS) throw new Error(`still waiting after an hour: ${message}`)
      else if (time.now - changedMs > STALLED_MS) await this.skip(2 * MINUTE_MS)
      else await clock.sleep(500)
    }
    await this.settle()
    return this.operation.state
  }
}
