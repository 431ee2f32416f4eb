// The commands of Compose for a project that is deployed. The engine model has no `exec` and no `cp`.
import { pick } from '../../../../integration/operations/generator.js'
import { isSecondCopy, TOOL } from '../checks/compose.js'
import { ONE_OFF_COMMAND } from '../containers.js'
import { chance } from '../draw-project.js'
import { usesStack } from '../model/model.js'
import { hasOneOff } from './habits.js'
import { deploy, isDeployed } from './releases.js'
import type { Action, Team } from './team.js'

/** Whether the stack's services are known, and work. */
const isSettled = (team: Team): boolean =>
  isDeployed(team) && team.stack.isCertain && !team.stack.mayBeBroken && team.servers.length > 0

/** Whether the command has succeeded on the stack. */
async function compose(team: Team, line: string): Promise<boolean> {
  const command = await team.admin(`compose ${line}`, team.caller())
  return command?.status === 0 && usesStack(command)
}

async function runOneOff(team: Team, service: string): Promise<boolean> {
  const shoal = `compose run --rm ${chance(team.rng, 0.5) ? '--no-deps ' : ''}${service} ${ONE_OFF_COMMAND}`
  const hasRun = await team.perform({ shoal, in: team.checkouts.at(-1)!, ...team.caller(), background: true })
  if (hasRun && service !== TOOL) await team.write('one-off')
  await team.perform({ exit: team.name })
  return !!hasRun
}

export const COMPOSE_ACTIONS: readonly Action[] = [
  {
    name: 'compose ps',
    weight: (team) => isSettled(team) && 1,
    run: (team) => compose(team, 'ps --format json'),
  },
  {
    name: 'compose restart',
    weight: (team) => isSettled(team) && 1.5,
    run: (team) => compose(team, `restart${chance(team.rng, 0.4) ? '' : ` ${pick(team.rng, team.servers)}`}`),
  },
  {
    name: 'stop a service',
    enters: 'stopped service',
    weight: (team) => isSettled(team) && team.stack.stopped.size === 0 && 1,
    run: (team) => compose(team, `stop ${pick(team.rng, team.servers)}`),
  },
  {
    name: 'start a service',
    weight: (team) => team.stack.stopped.size > 0 && 8,
    run: (team) => team.succeeds(`service start --detach ${team.name}_${pick(team.rng, [...team.stack.stopped])}`),
  },
  {
    name: 'compose stop and start',
    features: ['stoppedDeploys'],
    weight: (team) => isSettled(team) && !hasOneOff(team) && 2,
    async run(team) {
      const named = chance(team.rng, 0.4) ? ` ${pick(team.rng, team.servers)}` : ''
      const hasStopped = await compose(team, `stop${named}`)
      if (chance(team.rng, 0.3)) await compose(team, 'ps --format json')
      if (hasStopped && chance(team.rng, 0.4)) await runOneOff(team, pick(team.rng, team.servers))
      if (hasStopped && chance(team.rng, 0.3)) await deploy(team)
      const hasStarted = await compose(team, `start${named}`)
      const left = [...team.stack.stopped].map((service) => `${team.name}_${service}`)
      for (const service of left) await team.admin(`service start --detach ${service}`)
      return hasStopped && hasStarted
    },
  },
  {
    name: 'compose run of a tool',
    weight: (team) => isSettled(team) && !hasOneOff(team) && 2,
    async run(team) {
      const { project, stack } = team
      const service = pick(team.rng, team.servers)
      const deployed = stack.services.get(service)![0]!.definition.mounts ?? []
      const mounts = deployed.filter(
        (mount) => mount.includes(':/data/') && project.services[service]?.mounts?.includes(mount),
      )
      const tool = { mounts, dependsOn: service, more: { profiles: ['tools'] } }
      await team.setProject({ ...project, services: { ...project.services, [TOOL]: tool } })
      const hasRun = await runOneOff(team, TOOL)
      await team.setProject(project)
      return hasRun
    },
  },
  {
    name: 'a refused command of Compose',
    weight: (team) => isSettled(team) && 1.5,
    async run(team) {
      const line = pick(team.rng, ['up -d', 'create', 'down', 'down -v', 'kill', 'rm -sf', 'pause'])
      const command = await team.admin(`compose ${line}`, { on: pick(team.rng, team.hosts) })
      return command?.status === 1 && (isSecondCopy(command) || command.stderr.includes('does not act on'))
    },
  },
]
