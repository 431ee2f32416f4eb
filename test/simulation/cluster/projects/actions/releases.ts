// Editing a project, deploying it and rolling it back.
import { pick } from '../../../../integration/operations/generator.js'
import { GOOD_TAGS } from '../containers.js'
import { chance, drawChange, withService } from '../draw-project.js'
import { kindOf, RELEASE_KINDS, type ReleaseKind } from '../model/images.js'
import { BROKEN, BUILD_CONTEXT, hasTag, isWithin, mountsOf, RELEASE_FILE, REPOSITORY } from '../project.js'
import type { CommandStep } from '../steps.js'
import type { Command } from '../terminal.js'
import type { Action, Team } from './team.js'

/** What a project's .gitignore usually has. */
const IGNORED = ['./data', './uploads', './certs', './state.db', './site/media', './conf/extra']

const editable = ({ checkout }: Team): string[] =>
  (checkout?.files() ?? [])
    .map(([path]) => path)
    .filter((path) => !/\.yaml$|Dockerfile|\.gitkeep|app\/release/.test(path))

const rewrite = (team: Team, path: string): Promise<void> =>
  team.edit(path, `${path === './.env' ? 'VERSION=' : ''}v${team.cluster.operator.sim.next('edit')}`)

const RELEASE_PATH = `${BUILD_CONTEXT.source}/${RELEASE_FILE}`
/** The release that a deploy of the checkout builds, or pulls. */
const nextRelease = (team: Team): string =>
  team.sharedImage === 'built' ? (team.checkout?.read(RELEASE_PATH).trim() ?? '') : team.stack.published

export const releaseName = ({ cluster }: Team, kind: ReleaseKind): string =>
  `v${cluster.operator.sim.next('edit')}${kind === 'good' ? '' : `-${kind}`}`

/** Makes a release of the shared image, in the registry or in the checkout. A good one corrects a bad one. */
export async function newRelease(team: Team, kind: ReleaseKind = 'good'): Promise<void> {
  const release = releaseName(team, kind)
  if (kind !== 'good') team.corrections.push(async () => kindOf(nextRelease(team)) === 'good' || newRelease(team))
  if (team.sharedImage === 'built') await team.edit(RELEASE_PATH, release)
  else if (team.checkout) await team.perform({ publish: release, stack: team.name })
}

/** Edits a file, .env or compose.yaml, or adds or removes a file. */
async function editOnce(team: Team): Promise<void> {
  const { rng } = team
  const path = pick(rng, editable(team))
  if (!path || chance(rng, 0.35)) return team.setProject(drawChange(rng, team.project))
  if (path.lastIndexOf('/') === 1 || chance(rng, 0.7)) return rewrite(team, path)
  return chance(rng, 0.5) ? rewrite(team, `${path}.new`) : team.edit(path)
}

/** Corrects a bad release, and changes few files or many. */
export async function edit(team: Team): Promise<void> {
  for (const correct of team.corrections.splice(0)) await correct()
  if (team.sharedImage && chance(team.rng, 0.5)) await newRelease(team)
  const share = pick(team.rng, [0, 0.5, 1])
  for (const path of editable(team)) if (chance(team.rng, share)) await rewrite(team, path)
  do await editOnce(team)
  while (chance(team.rng, 0.3))
}

/** Makes the release fail: by its migration, its image, its environment, or a file. */
export async function spoil(team: Team): Promise<void> {
  const { rng, project, checkout } = team
  if (team.sharedImage && chance(rng, 0.4)) return newRelease(team, pick(rng, RELEASE_KINDS.slice(1)))
  const mounts = Object.entries(project.services).flatMap(([name, service]) => mountsOf(name, service))
  const isRead = (path: string): boolean =>
    mounts.some(({ source, target }) => isWithin(path, source) && target.startsWith('/etc/app')) ||
    /^\.\/(\.env|token|settings|app\/)/.test(path)
  const path = pick(rng, editable(team).filter(isRead))
  if (path && chance(rng, 0.65)) {
    const text = checkout!.read(path).trim()
    team.corrections.push(() => team.edit(path, text))
    return team.edit(path, path === './.env' ? `VERSION=${BROKEN}` : BROKEN)
  }
  const name = pick(rng, Object.keys(project.services))
  const setTag = async (tag: string): Promise<void> => {
    if (team.project.services[name])
      await team.setProject(withService(team.project, name, (service) => ({ ...service, tag })))
  }
  team.corrections.push(() => setTag(pick(rng, GOOD_TAGS)))
  await setTag(chance(rng, 0.25) ? 'missing' : 'no-shell')
}

/** Deploys with the flags that people add now and then. */
export async function deploy(team: Team, flags = '', options?: Partial<CommandStep>): Promise<Command | null> {
  const { rng, stack, project } = team
  const hasOrphans = [...stack.services.keys()].some((name) => !project.services[name])
  const more = [
    hasOrphans && !/^\w/.test(flags) && chance(rng, 0.7) && '--prune',
    team.sharedImage === 'pulled' && team.checkout?.protection().updates !== 'none' && chance(rng, 0.4) && '--pull',
    chance(rng, 0.2) &&
      pick(rng, ['--detach', '--build', '--cancel-on-interrupt', '--data copy', '--data empty', '--wait-timeout 120']),
  ]
  const line = ['deploy', flags, ...more].filter(Boolean).join(' ')
  const command = await team.shoal(line, options)
  if (command?.stderr.includes('only an admin may')) return team.shoal(line, { ...options, as: undefined })
  const down = /To keep the (?:cluster's data|stack's), run "shoal compose -p \S+ (down[^"]*)"/.exec(
    command?.stderr ?? '',
  )
  if (down) {
    await team.admin(`compose ${down[1]}`, { on: team.composeHost })
    return team.shoal(line)
  }
  return command?.stderr.includes('use --data copy')
    ? team.shoal(`${line} --data ${pick(rng, ['copy', 'empty'])}`)
    : command
}

const deploys = async (team: Team, flags?: string): Promise<boolean> => (await deploy(team, flags))?.status === 0
export const isDeployed = (team: Team): boolean => team.servers.length > 0
const definitionFiles = ({ checkout }: Team): string[] =>
  ['./.env', './compose.shoal.yaml'].filter((path) => checkout?.has(path))
const hasRevisions = (team: Team): boolean => team.stack.history.length > 1

/** The flag that replaces one writable path, which is created if the checkout lacks it. */
export async function replaceFlag(team: Team): Promise<string> {
  const dataPaths = team.writablePaths.filter((other) => !other.includes('conf'))
  const path = pick(team.rng, dataPaths.length > 0 && chance(team.rng, 0.8) ? dataPaths : team.writablePaths)
  if (!path) return ''
  // What happens to the former data depends on its size.
  if (chance(team.rng, 0.6)) await team.write(undefined, path)
  if (!team.checkout?.has(path)) await team.edit(/\.\w+$/.test(path) ? path : `${path}/import`, 'import')
  return `--replace ${path}`
}

async function rollBack(team: Team, flags: string): Promise<boolean> {
  const number = chance(team.rng, 0.3) ? ` ${pick(team.rng, team.stack.history.slice(0, -1))?.Revision ?? 1}` : ''
  const command = await team.shoal(`stack rollback ${flags}${team.name}${number}`)
  return command?.status === 0 && !command.stderr.includes('nothing to roll back')
}

async function clone(team: Team, laptop: string): Promise<boolean> {
  const { rng, checkouts } = team
  const to = `${laptop}/${team.name}-${checkouts.length}`
  const without = [...IGNORED, ...(chance(rng, 0.2) ? ['./compose.shoal.yaml'] : [])].filter((path) =>
    team.checkout?.has(path),
  )
  await team.perform({ clone: checkouts.at(-1)!, to, without })
  checkouts.push(to)
  const path = pick(
    rng,
    team.writablePaths.filter((other) => without.includes(other) && !other.endsWith('.db')),
  )
  if (path && chance(rng, 0.6))
    await (chance(rng, 0.5) ? team.edit(`${path}/.gitkeep`, '') : team.edit(`${path}/sample`, 'sample'))
  if (chance(rng, 0.5)) await edit(team)
  return deploys(team)
}

async function interrupt(team: Team, signal: 'INT' | 'KILL'): Promise<boolean> {
  await edit(team)
  const flags = chance(team.rng, 0.2) ? await replaceFlag(team) : ''
  const command = await deploy(team, flags, { meanwhile: { ...team.disturbance('deploy', 'signal'), signal } })
  if (chance(team.rng, 0.6)) await deploy(team, flags)
  return (command?.status ?? 0) > 128
}

export const RELEASE_ACTIONS: readonly Action[] = [
  {
    name: 'release',
    weight: (team) => (isDeployed(team) && hasRevisions(team) && team.corrections.length === 0 ? 6 : 18),
    run: (team) => edit(team).then(() => deploys(team)),
  },
  {
    name: 'bad release',
    weight: (team) => (isDeployed(team) ? 9 : 1),
    async run(team) {
      if (chance(team.rng, 0.6)) await edit(team)
      await spoil(team)
      const flags = [chance(team.rng, 0.2) && '--no-rollback', chance(team.rng, 0.45) && (await replaceFlag(team))]
      const command = await deploy(team, flags.filter(Boolean).join(' '))
      if (chance(team.rng, 0.7)) for (const correct of team.corrections.splice(0)) await correct()
      return command?.stderr.includes('rolled back') ?? false
    },
  },
  {
    name: 'deploy again',
    weight: () => 2,
    run: async (team) => (await team.admin('deploy', team.caller()))?.status === 0,
  },
  {
    name: 'deploy through another manager',
    weight: (team) => team.hosts.includes('m2') && (isDeployed(team) ? 1 : 25),
    async run(team) {
      const on = pick(team.rng, team.managers.slice(1))
      if ((await deploy(team, '', { on }))?.status !== 0) return false
      // A manager without the build cache must restart nothing either.
      if (Object.values(team.project.services).some(({ build }) => build))
        await team.admin('deploy', { on: team.managers.find((other) => other !== on) })
      return true
    },
  },
  { name: 'dry run', weight: () => 1, run: (team) => edit(team).then(() => deploys(team, '--dry-run')) },
  { name: 'deploy from a fresh clone', weight: () => 1.5, run: (team) => clone(team, 'ann') },
  {
    name: 'deploy without a file',
    weight: (team) => isDeployed(team) && definitionFiles(team).length > 0 && 3,
    async run(team) {
      const path = pick(team.rng, definitionFiles(team))
      const text = team.checkout!.read(path).trim()
      await team.edit(path)
      const command = await deploy(team, chance(team.rng, 0.25) ? `--allow-missing ${path.slice('./'.length)}` : '')
      await team.edit(path, text)
      return command !== null
    },
  },
  { name: 'deploy from another laptop', weight: () => 1.5, run: (team) => clone(team, 'bob') },
  {
    name: 'deploy from an older checkout',
    weight: (team) => team.checkouts.length > 1 && 2,
    run(team) {
      team.checkouts.push(team.checkouts.shift()!)
      team.corrections = []
      return deploys(team)
    },
  },
  {
    name: 'clean the checkout',
    weight: (team) => IGNORED.some((path) => team.checkout?.has(path)) && 1.5,
    async run(team) {
      for (const correct of team.corrections.splice(0)) await correct()
      for (const path of IGNORED) if (team.checkout?.has(path)) await team.edit(path)
      return deploys(team)
    },
  },
  {
    name: 'deploy a large file',
    weight: (team) => team.writablePaths.some((path) => /data|uploads/.test(path)) && 0.5,
    async run(team) {
      await team.edit(`${team.writablePaths.find((path) => /data|uploads/.test(path))}/dump`, 'dump', 11)
      return deploys(team)
    },
  },
  {
    name: 'replace',
    weight: (team) => team.writablePaths.length > 0 && 3,
    run: async (team) => deploys(team, await replaceFlag(team)),
  },
  { name: 'interrupt', weight: () => 1.5, run: (team) => interrupt(team, 'INT') },
  { name: 'kill', weight: () => 1.5, run: (team) => interrupt(team, 'KILL') },
  {
    name: 'rollback',
    enters: 'rollback without data',
    weight: (team) => hasRevisions(team) && 6,
    run: (team) => rollBack(team, ''),
  },
  {
    name: 'rollback with data',
    weight: (team) => hasRevisions(team) && (team.hasPoints ? 8 : 0.3),
    restartChance: 0.9,
    run: (team) => rollBack(team, '--with-data --force '),
  },
  {
    name: 'update a service',
    weight: (team) => isDeployed(team) && 1.5,
    async run(team) {
      const { rng, name } = team
      const { service, definition } = pick(rng, team.stack.current)
      const flag =
        !hasTag(definition) || chance(rng, 0.5)
          ? '--env-add VERSION=patch'
          : `--image ${REPOSITORY}:${pick(rng, GOOD_TAGS)}`
      const isUpdated = await team.succeeds(`service update ${flag} ${name}_${service}`)
      if (chance(rng, 0.3)) await team.shoal(`service rollback ${name}_${service}`)
      return isUpdated
    },
  },
  {
    name: 'update by an older client',
    weight: (team) => isDeployed(team) && 1,
    run(team) {
      const name = pick(team.rng, team.servers)
      const service = `${team.name}_${name}`
      const line = pick(team.rng, [
        `service scale ${service}=2`,
        `service update --label-add team=a ${service}`,
        `service update --force ${service}`,
      ])
      // Such a client does not see that a service is stopped, and would wait for its tasks.
      const isStopped = team.stack.stopped.has(name) || team.stack.unstarted.has(name)
      return team.succeeds(isStopped ? line.replace(/^service \w+/, '$& --detach') : line, { api: '1.41' })
    },
  },
  {
    name: 'scale',
    weight: (team) => isDeployed(team) && 1,
    run: (team) =>
      team.succeeds(`service scale ${team.name}_${pick(team.rng, team.servers)}=${pick(team.rng, [1, 2, 3])}`),
  },
]
