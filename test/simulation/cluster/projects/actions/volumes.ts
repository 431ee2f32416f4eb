// Protecting a project's data, copying it, reading the copies and pruning them.
import { intBetween } from '../../../../../src/common/index.js'
import { pick, shuffled } from '../../../../integration/operations/generator.js'
import { DOWNLOADS, deployerOf } from '../checks/deployers.js'
import { chance, withService } from '../draw-project.js'
import type { StackModel } from '../model/stack.js'
import { hasStandby, isAbsolute, mountsOf } from '../project.js'
import type { Command } from '../terminal.js'
import { deploy, isDeployed, replaceFlag } from './releases.js'
import type { Action, Team } from './team.js'

const hasVolumes = (team: Team): boolean => team.volumes.length > 0
/** Whether the cluster survives the loss of a host. Two managers have no quorum without one of them. */
const canLoseHost = (team: Team): boolean => team.managers.length !== 2
const hasAbsolutePath = ({ project }: Team): boolean =>
  Object.entries(project.services).some(([name, service]) =>
    mountsOf(name, service).some(({ source }) => isAbsolute(source)),
  )
/** The group as often as all its members together. */
const anyVolume = ({ rng }: Team, { group, volumes }: StackModel): string =>
  chance(rng, 0.5) ? group : pick(rng, [...volumes.keys()])
const anyPoint = (team: Team, volume: string): string =>
  chance(team.rng, 0.6) ? 'latest' : `POINT:${intBetween(team.rng, 1, 3)}:${volume}`

/** The host and the volume of a retired copy that a deploy has named, unless it may have been pruned or adopted since. */
const formerCopy = ({ cluster, name }: Team): RegExpExecArray | null =>
  /kept on (\w+): .*--retired (\S+):(?![\s\S]*\n\$ shoal volume (prune|adopt))/.exec(
    cluster.operator.transcript.textOf(name),
  )

/** The flags of `shoal protect` for the size of the data, which also turns restore points on. */
export const SIZE_FLAGS = '--size 512M'

async function protect(team: Team, flags: string): Promise<boolean> {
  const written = await team.admin(`protect ${flags}`, team.caller())
  return written?.status === 0 && (await deploy(team))?.status === 0
}

/** A command that reads a volume, a restore point or a retired copy. */
function readCommand(team: Team, stack: StackModel, from: 'point' | 'retired' | 'present'): string {
  const { rng } = team
  const isListing = chance(rng, 0.5)
  // Only a member can be copied.
  const volume = isListing ? anyVolume(team, stack) : pick(rng, [...stack.volumes.keys()])
  const flag = { point: `--point ${anyPoint(team, volume)} `, retired: '--retired ', present: '' }[from]
  const path = pick(rng, ['/', '/', '/', '/..', `/../${pick(rng, [...stack.volumes.keys()])}`])
  return isListing ? `volume files -q ${flag}${volume}` : `volume cp ${flag}${volume}:${path} ${DOWNLOADS}`
}

async function backUp(team: Team): Promise<boolean> {
  team.hasBackup ||= await team.succeeds(`backup run ${team.stack.group}`)
  return team.hasBackup
}

async function restoreAs(team: Team, fromPoint: boolean): Promise<boolean> {
  const volume = fromPoint ? anyVolume(team, team.stack) : team.stack.group
  const name = `${team.name}_copy${team.cluster.operator.sim.next('copy')}`
  if (!fromPoint) await backUp(team)
  const isRestored = await team.succeeds(
    `volume restore ${fromPoint ? `--point ${anyPoint(team, volume)} ` : ''}--as ${name} ${volume}`,
  )
  if (isRestored && chance(team.rng, 0.3)) await team.shoal(`volume rm --cluster ${name}`)
  return isRestored
}

/** Restores a retired copy into a new volume or into another one. Without such a copy, it first replaces the data. */
async function restoreRetired(team: Team, flag: '--as' | '--into'): Promise<boolean> {
  const { rng, stack, others } = team
  const volume = anyVolume(team, stack)
  const targets =
    volume === stack.group ? others.map(({ group }) => group) : [stack, ...others].flatMap((s) => [...s.volumes.keys()])
  const into =
    flag === '--into' &&
    pick(
      rng,
      targets.filter((other) => other !== volume),
    )
  if (into === undefined) return false
  const target = into ? `--into ${into}` : `--as ${team.name}_copy${team.cluster.operator.sim.next('copy')}`
  const restore = (number: number): Promise<Command | null> =>
    team.shoal(
      `volume restore --force --from RETIRED:${number}:${volume} ${target} ${volume}`,
      chance(rng, 0.7) ? { as: undefined } : {},
    )
  const command = await restore(intBetween(rng, 1, 2))
  if (command) return command.status === 0
  await (team.hasPoints
    ? team.shoal(`volume restore --force --point latest ${stack.group}`)
    : deploy(team, await replaceFlag(team)))
  return (await restore(1))?.status === 0
}

/** The ways to get a further copy of a stack's data. */
const COPIES: readonly ((team: Team) => Promise<unknown>)[] = [
  async (team) => deploy(team, await replaceFlag(team)),
  (team) => backUp(team).then(() => team.shoal(`volume restore --force ${team.stack.group}`)),
  (team) => restoreAs(team, false),
  (team) => restoreAs(team, true),
  (team) => protect(team, `--size ${pick(team.rng, ['256M', '300M', '400M'])}`),
  (team) =>
    team.shoal(
      `volume restore --force --point latest --into ${pick(team.rng, team.volumes)} ${pick(team.rng, team.volumes)}`,
    ),
  (team) => team.shoal(`volume adopt --force --retired ${anyVolume(team, team.stack)} ${pick(team.rng, team.hosts)}`),
  (team) => team.shoal(`volume move ${anyVolume(team, team.stack)} ${pick(team.rng, team.hosts)}`),
]

export const VOLUME_ACTIONS: readonly Action[] = [
  {
    name: 'protect',
    weight: (team) => (team.hasPoints ? 2 : 5),
    run(team) {
      const { rng, name } = team
      const flags = [
        ...[SIZE_FLAGS, SIZE_FLAGS, '--size 1G', '--size 256M', '--backup daily', '--backup weekly', '--backup none'],
        ...[
          '--restore-points none',
          `${SIZE_FLAGS} --restore-points 1h`,
          `--domain web=${name.replace('_', '-')}.internal:80`,
          '--domain web=none',
        ],
      ]
      return protect(team, pick(rng, flags))
    },
  },
  {
    name: 'add or remove a standby',
    enters: 'standby',
    weight: (team) => team.hosts.length > 1 && hasVolumes(team) && (hasAbsolutePath(team) ? 0.5 : 4),
    async run(team) {
      if (hasStandby(team.checkout?.protection().labels)) return protect(team, '--no-standby')
      if (await protect(team, `--standby ${SIZE_FLAGS}`)) return true
      // A service with an absolute path may have only one node, and then each further deploy would be refused.
      await team.admin('protect --no-standby')
      return false
    },
  },
  {
    name: 'fail over',
    restartChance: 0.9,
    weight: (team) =>
      team.stack.current.some(({ protection }) => hasStandby(protection)) &&
      hasVolumes(team) &&
      canLoseHost(team) &&
      12,
    async run(team) {
      const line = `volume failover --force ${team.stack.group}`
      const home = /is on (\w+), which is up/.exec((await team.admin(line))?.stderr ?? '')?.[1]
      const on = team.managers.find((host) => host !== home)
      return !!home && !!on && (await team.admin(line, { on, whileOff: home }))?.status === 0
    },
  },
  {
    name: 'move',
    weight: (team) => team.hosts.length > 1 && hasVolumes(team) && 2,
    async run(team) {
      const volume = anyVolume(team, team.stack)
      const [first, second] = shuffled(team.rng, team.hosts)
      const command = await team.shoal(`volume move ${volume} ${first}`, { as: undefined })
      if (!command?.stderr.includes('is already on')) return command?.status === 0
      return team.succeeds(`volume move ${volume} ${second}`, { as: undefined })
    },
  },
  {
    name: 'restore a point',
    restartChance: 0.9,
    weight: (team) => team.hasPoints && 2,
    run(team) {
      const volume = anyVolume(team, team.stack)
      return team.succeeds(`volume restore --force --point ${anyPoint(team, volume)} ${volume}`)
    },
  },
  {
    name: 'restore a backup',
    restartChance: 0.9,
    weight: (team) => hasVolumes(team) && isDeployed(team) && 1.5,
    async run(team) {
      await backUp(team)
      await team.write()
      return team.succeeds(`volume restore --force ${anyVolume(team, team.stack)}`)
    },
  },
  {
    name: 'restore to a new volume',
    weight: (team) => hasVolumes(team) && 1,
    run: (team) => restoreAs(team, team.hasPoints),
  },
  {
    name: 'restore into another stack',
    weight: (team) => team.hasPoints && team.others.length > 0 && 2,
    run: (team) =>
      team.succeeds(
        `volume restore --force --point latest --into ${pick(team.rng, team.others).group} ${team.stack.group}`,
        { as: undefined },
      ),
  },
  {
    name: 'restore a retired copy to a new volume',
    weight: (team) => hasVolumes(team) && isDeployed(team) && 1,
    run: (team) => restoreRetired(team, '--as'),
  },
  {
    name: 'restore a retired copy into another volume',
    restartChance: 0.9,
    weight: (team) => hasVolumes(team) && isDeployed(team) && 1,
    run: (team) => restoreRetired(team, '--into'),
  },
  {
    name: 'remove backups',
    weight: (team) => hasVolumes(team) && (team.hasBackup ? 3 : 0.5),
    async run(team) {
      const { rng, stack } = team
      await backUp(team)
      if (chance(rng, 0.5)) await team.shoal(`backup run ${stack.group}`)
      team.hasBackup = false
      const backups = chance(rng, 0.3)
        ? `--all --yes ${stack.group}`
        : `${stack.group} BACKUP:${intBetween(rng, 1, 2)}:${stack.group}`
      return team.succeeds(`backup rm ${chance(rng, 0.4) ? '--force ' : ''}${backups}`, { as: undefined })
    },
  },
  {
    name: 'adopt a retired copy',
    enters: 'changed group',
    restartChance: 0.9,
    weight: (team) => hasVolumes(team) && (formerCopy(team) ? 8 : 0.3),
    run(team) {
      const [, host = pick(team.rng, team.hosts), volume = team.stack.group] = formerCopy(team) ?? []
      return team.succeeds(`volume adopt --force --retired ${volume} ${host}`)
    },
  },
  {
    name: 'read a restore point',
    weight: (team) => team.hasPoints && !team.hasDeployer && 1,
    run: (team) => team.succeeds(readCommand(team, team.stack, 'point')),
  },
  {
    name: 'read a volume',
    weight: (team) => hasVolumes(team) && 1,
    run: (team) => team.succeeds(readCommand(team, team.stack, pick(team.rng, ['present', 'retired']))),
  },
  {
    name: 'read the history',
    weight: (team) => hasVolumes(team) && 1,
    async run(team) {
      const volume = anyVolume(team, team.stack)
      const listed = await team.shoal(`volume history ${volume}`)
      // The simulated managers cannot read a backup's files.
      const ids = [...(listed?.stdout ?? '').matchAll(/^(\S+) +(?:restore point|retired copy)/gm)].map(([, id]) => id!)
      return ids.length > 0 && team.succeeds(`volume files -q --from ${pick(team.rng, ids)} ${volume}`)
    },
  },
  {
    name: 'prune volumes',
    weight: () => 2,
    async run(team) {
      const hosts = chance(team.rng, 0.5) ? team.hosts : [pick(team.rng, team.hosts)]
      const line = pick(team.rng, [
        'volume prune --all --force',
        'volume prune --force',
        'system prune --all --volumes --force',
      ])
      let isPruned = false
      for (const on of hosts) isPruned = (await team.admin(line, { on }))?.status === 0
      return isPruned
    },
  },
  {
    name: 'prune retired copies',
    weight: (team) => hasVolumes(team) && 1.5,
    run: (team) => team.succeeds('volume prune --retired --force'),
  },
  {
    name: 'prune images',
    weight: () => 1,
    async run(team) {
      let isPruned = false
      for (const on of team.hosts) isPruned = (await team.admin('image prune --all --force', { on }))?.status === 0
      return isPruned
    },
  },
]

/** Runs a command as the team's deployer, and resolves to whether it is refused. */
const isRefused = async (team: Team, line: string): Promise<boolean> =>
  (await team.admin(line, { ...team.caller(), as: deployerOf(team.name) }))?.status === 1

export const DEPLOYER_ACTIONS: readonly Action[] = [
  {
    name: 'read a restore point as a deployer',
    weight: (team) => team.hasDeployer && team.hasPoints && 3,
    run: async (team) =>
      (await team.admin(readCommand(team, team.stack, 'point'), { as: deployerOf(team.name) }))?.status === 0,
  },
  {
    name: "read another team's data",
    weight: (team) => team.hasDeployer && team.others.length > 0 && 4,
    async run(team) {
      const other = pick(team.rng, team.others)
      const results: boolean[] = []
      for (const from of ['point', 'retired', 'present'] as const)
        results.push(await isRefused(team, readCommand(team, other, from)))
      // This names another stack's point together with one's own volume.
      const own = pick(team.rng, team.volumes)
      if (own) await isRefused(team, `volume cp --point POINT:1:${other.group} ${own}:/ ${DOWNLOADS}`)
      return results.every(Boolean)
    },
  },
  {
    name: "use another team's data",
    weight: (team) => team.hasDeployer && team.others.length > 0 && hasVolumes(team) && 3,
    async run(team) {
      const { rng, stack, project } = team
      const other = pick(rng, team.others)
      const volume = anyVolume(team, other)
      const lines = [
        `volume points ${volume}`,
        `volume restore --force --point latest ${volume}`,
        `volume restore --force --point latest --into ${anyVolume(team, stack)} ${volume}`,
        `volume restore --force --point latest --into ${volume} ${anyVolume(team, stack)}`,
        `volume restore --point latest --as ${team.name}_theirs ${volume}`,
        `volume restore --as ${team.name}_theirs ${volume}`,
        `volume adopt --force --retired ${volume} ${pick(rng, team.hosts)}`,
        `stack rollback --with-data --force ${other.name}`,
      ]
      if (chance(rng, 0.75)) return isRefused(team, pick(rng, lines))
      const mounting = withService(project, 'web', (web) => ({
        ...web,
        mounts: [...(web.mounts ?? []), 'theirs:/theirs'],
      }))
      const theirs = {
        name: pick(rng, [...other.volumes.keys()]),
        ...(chance(rng, 0.5) && { external: true as const }),
      }
      await team.setProject({ ...mounting, volumes: { ...project.volumes, theirs } })
      return isRefused(team, 'deploy').finally(() => team.setProject(project))
    },
  },
  {
    name: 'copy data under a quota',
    weight: (team) => team.hasDeployer && hasVolumes(team) && isDeployed(team) && 6,
    async run(team) {
      const { rng, name } = team
      await team.admin(
        `stack quota set ${name} --volume-size ${pick(rng, ['256M', '512M', '768M'])} --replicas ${intBetween(rng, 3, 8)}`,
      )
      const copy = pick(rng, COPIES)
      for (let i = 0; i < 3 && team.checkout; i++) {
        await team.write()
        await (chance(rng, 0.7) ? copy : pick(rng, COPIES))(team)
      }
      if (chance(rng, 0.6)) await team.admin(`stack quota set ${name} --volume-size 4G --replicas 12`)
      return team.cluster.operator.transcript.textOf(name).includes('its quota')
    },
  },
]
