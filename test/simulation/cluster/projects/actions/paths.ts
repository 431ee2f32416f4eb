// Settings beside data, and absolute paths that join the group.
import { pick } from '../../../../integration/operations/generator.js'
import { chance } from '../draw-project.js'
import { isAbsolute, isWithin, mountsOf } from '../project.js'
import { deploy, edit, isDeployed, spoil } from './releases.js'
import type { Action, Team } from './team.js'

const sources = ({ project }: Team): string[] =>
  Object.entries(project.services).flatMap(([name, service]) => mountsOf(name, service).map(({ source }) => source))

/** The files and subdirectories of the writable paths. */
function parts(team: Team): string[] {
  const files = team.writablePaths.flatMap((path) => team.checkout?.files(path).map(([file]) => file) ?? [])
  return [...files, ...files.map((file) => file.slice(0, file.lastIndexOf('/')))].filter((part) =>
    team.writablePaths.some((path) => isWithin(part, path)),
  )
}

/** Deploys, sometimes a bad release first, and sometimes rolls back afterwards. */
async function release(team: Team, flags = ''): Promise<boolean> {
  if (chance(team.rng, 0.3)) {
    await spoil(team)
    await deploy(team, flags)
  }
  for (const correct of team.corrections.splice(0)) await correct()
  const isDone = (await deploy(team, flags))?.status === 0
  if (chance(team.rng, 0.5)) await team.write()
  if (isDone && chance(team.rng, 0.4) && team.stack.history.length > 1) await team.shoal(`stack rollback ${team.name}`)
  return isDone
}

async function changePart(team: Team, part: string): Promise<void> {
  await team.write()
  const [file] = pick(team.rng, team.checkout!.files(part)) ?? []
  if (file) await team.edit(file, `v${team.cluster.operator.sim.next('edit')}`)
}

export const PATH_ACTIONS: readonly Action[] = [
  {
    name: 'replace a part',
    weight: (team) => isDeployed(team) && parts(team).length > 0 && 2,
    async run(team) {
      const part = pick(team.rng, parts(team))
      await changePart(team, part)
      return release(team, `--replace ${part}`)
    },
  },
  {
    name: 'empty a volume',
    weight: (team) => isDeployed(team) && sources(team).includes('db') && team.volumes.includes(`${team.name}_db`) && 1,
    run: (team) => release(team, '--replace db --data empty'),
  },
  {
    name: 'follow a path',
    weight: (team) => parts(team).length > 0 && 2,
    async run(team) {
      const part = pick(team.rng, parts(team))
      if ((await team.admin(`protect --follow ${part}`))?.status !== 0) return false
      await changePart(team, part)
      if (chance(team.rng, 0.3)) await edit(team)
      return release(team)
    },
  },
  {
    name: 'import a path',
    weight: (team) => isDeployed(team) && sources(team).some(isAbsolute) && 4,
    async run(team) {
      const isImported = team.checkout!.protection().imported.length > 0
      await team.write()
      const path = isImported ? 'none' : sources(team).find(isAbsolute)
      return (await team.admin(`protect --import ${path}`))?.status === 0 && release(team)
    },
  },
]
