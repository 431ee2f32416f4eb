// A stack with volumes on the simulated cluster, for the tests of groups and copies.

import test, { type ExecutionContext } from 'ava'
import {
  Mount,
  MountType,
  MoveVolumeRequest,
  NodeAvailability,
  Placement,
  type ServiceSpec,
  VolumeRequest,
} from '#proto'
import { findVolume, memberNames, volumeName } from '../../../src/manager/volume-model/lookup.js'
import { standbyState } from '../../../src/manager/volume-model/standby-state.js'
import {
  create,
  removeService,
  type ServiceOptions,
  serviceSpec,
  untilAvailable,
  updateNode,
  updateService,
} from '../../simulation/cluster/commands.js'
import { appendWrite, writesIn } from '../../simulation/cluster/model/writes.js'
import { runScript, ScriptedCluster } from '../../simulation/cluster/scripted-cluster.js'

export type Labels = Record<string, string>

export const GIB = 1024 ** 3
export const GROUP = 'shop_data.group'
export const PLAIN = { 'shoal.group': 'data' }
export const SIZED = { ...PLAIN, 'shoal.size': '1G' }
export const STANDBY = { ...SIZED, 'shoal.standby': '10s' }
export const ALONE = { 'shoal.home': 'one' }
export const NONE = { 'shoal.group': 'none' }

export const on = (host: string): ServiceOptions => ({
  task: { placement: Placement.create({ constraints: [`node.hostname==${host}`] }) },
})
/** The service shop_NAME, which mounts the volume of the same name. */
export const spec = (name: string, volumeLabels: Labels, options: ServiceOptions = {}): ServiceSpec =>
  serviceSpec(`shop_${name}`, { volumes: [`shop_${name}`], volumeLabels, ...options })
export const mount = (source: string, volumeLabels: Labels, fields: Partial<Mount> = {}): Mount =>
  Mount.create({ type: MountType.VOLUME, source, target: `/${source}`, volumeLabels, ...fields })

export class Shop extends ScriptedCluster {
  /** Creates or updates the service, and returns the warnings. */
  async put(...args: Parameters<typeof spec>): Promise<string> {
    const service = spec(...args)
    const { name } = service.annotations!
    const { warnings } = await (this.sim.service(name)
      ? updateService(this.sim, name, () => service)
      : create(this.sim, { service }))
    await this.settle()
    return warnings.join('\n')
  }

  /** The same, and writes 1 to its volume. */
  async start(...args: Parameters<typeof spec>): Promise<void> {
    await this.put(...args)
    await untilAvailable(this.sim, `shop_${args[0]}`)
    this.write(args[0], 1)
  }

  async remove(name: string): Promise<void> {
    await removeService(this.sim, `shop_${name}`)
    await this.settle()
  }

  /** What the service's container sees. */
  data(name: string, service = name): number[] | undefined {
    const directory = this.#directory(name, service)
    return directory && writesIn(directory)
  }

  /** Writes through the container of the volume's service. @throws unless that runs */
  write(name: string, id: number): void {
    if (!appendWrite(this.#directory(name, name), id)) throw new Error(`cannot write to ${name}`)
  }

  #directory(name: string, service: string) {
    return this.sim.containers(`shop_${service}`)[0]?.mounts.get(`shop_${name}`)
  }

  volume(name = GROUP) {
    return findVolume(this.sim.view(), name)!
  }

  labels(name = GROUP) {
    return this.volume(name).spec!.annotations!.labels
  }

  /** The members, by group. */
  groups(): Record<string, string[]> {
    const groups = this.sim
      .view()
      .list('volume')
      .filter((volume) => volume.isGroup)
    return Object.fromEntries(groups.map((group) => [volumeName(group), memberNames(this.sim.view(), group)]))
  }

  beginMove(name: string, nodeId: string) {
    return this.sim.call(({ features }) => features.volumes.move(MoveVolumeRequest.create({ name, nodeId })))
  }

  async move(name: string, nodeId: string): Promise<void> {
    await this.beginMove(name, nodeId)
    await this.untilMoved()
  }

  async untilMoved(): Promise<void> {
    await this.sim.until('the move has ended', () =>
      this.sim
        .view()
        .list('volume')
        .every(({ move }) => !move),
    )
    await this.settle()
  }

  async command(
    verb: 'adopt' | 'abandon' | 'remove' | 'cancelMove',
    name: string,
    fields: Partial<VolumeRequest> = {},
  ) {
    await this.sim.call(({ features }) => features.volumes[verb](VolumeRequest.create({ name, ...fields })))
    await this.settle()
  }

  /** Runs the first `volume adopt` that a message proposes. */
  adoptAsIn(message: string): Promise<void> {
    const [, retired, copyId = '', name, nodeId] =
      /`shoal volume adopt (--retired )?(?:--copy (\S+) )?(\S+) (\S+)`/.exec(message) ?? []
    if (!name) throw new Error(`no adopt command in: ${message}`)
    return this.command('adopt', name, { nodeId, copyId, retired: Boolean(retired) })
  }

  /** For good. */
  async lose(name: string): Promise<void> {
    void this.host(name).powerOff(2 ** 30)
    await this.disconnect(name)
  }

  untilStandby(name = GROUP): Promise<void> {
    return this.sim.until('it is ready', () => standbyState(this.sim.view(), this.volume(name)) === 'ready', 120_000)
  }

  async problem(kind: string): Promise<string> {
    const find = () => this.sim.problems().find((problem) => problem.kind === kind)
    await this.sim.until(kind, find, 180_000)
    return `${find()!.subject.name} ${find()!.cause}: ${find()!.remedy}`
  }
}

/** The manager m1 runs no tasks. */
export function scripted(title: string, script: (t: ExecutionContext, shop: Shop) => Promise<void>): void {
  test.serial(title, (t) =>
    runScript({ hosts: ['m1', 'w1', 'w2', 'w3'] }, async (sim) => {
      await updateNode(sim, sim.host('m1')!, { availability: NodeAvailability.DRAIN })
      await script(t, new Shop(sim))
    }),
  )
}

/** The command fails with the message, and changes no service or volume. */
export async function refuses(t: ExecutionContext, { sim }: Shop, message: RegExp, command: () => Promise<unknown>) {
  const state = () => [sim.view().list('service'), sim.view().list('volume')]
  const before = state()
  await t.throwsAsync(command, { message })
  await sim.clock.sleep(1000)
  t.deepEqual(state(), before)
}

/** Starts the service on the host, and then lets it run anywhere. */
export async function startOn(shop: Shop, host: string, name: string, labels: Labels): Promise<void> {
  await shop.start(name, labels, on(host))
  await shop.put(name, labels)
}

export const retiredOn = (nodeId: string) => ({ nodeId, retired: true })
