// New releases of a project's shared image, the setting `updates`, profiles, and migrations that fail or hang.
import { intBetween } from '../../../../../src/common/index.js'
import { pick } from '../../../../integration/operations/generator.js'
import { chance, drawUpdates, SCHEDULE_FLAGS } from '../draw-project.js'
import { JobRuns } from '../migrations.js'
import { isAbsolute, isMigration, mountsOf } from '../project.js'
import { deploy, edit, isDeployed, newRelease, releaseName } from './releases.js'
import type { Action, Team } from './team.js'

const isPulled = (team: Team): boolean => team.sharedImage === 'pulled'
const hasMigration = (team: Team): boolean => Object.values(team.project.services).some(isMigration)
const canBeSealed = ({ project }: Team): boolean =>
  Object.values(project.services).every(
    (s) => !s.more?.pid && !mountsOf('', s).some(({ source }) => isAbsolute(source)),
  )
const profileOf = ({ project }: Team): string | undefined =>
  Object.values(project.services).find(({ profile }) => profile)?.profile
const hangs = ({ cluster, name }: Team): boolean => cluster.operator.sim.state(JobRuns).hangsIn(name) !== null

/** Deploys a release whose migration never ends, and leaves that operation running. */
async function hang(team: Team, flags: string): Promise<boolean> {
  await newRelease(team, 'hangs')
  if (!hangs(team)) await team.shoal(`deploy${flags}${isPulled(team) ? ' --pull' : ''}`, { writes: undefined })
  return hangs(team)
}

export const UPDATE_ACTIONS: readonly Action[] = [
  {
    name: 'publish an image',
    weight: (team) => isDeployed(team) && isPulled(team) && 5,
    async run(team) {
      await newRelease(team, pick(team.rng, ['good', 'good', 'good', 'fails', 'fails-in-production']))
      return true
    },
  },
  {
    name: 'publish another platform',
    weight: (team) => isDeployed(team) && isPulled(team) && 1.5,
    async run(team) {
      const platform = pick(team.rng, ['arm64', 'ppc64le', 's390x'])
      await team.perform({ publish: team.stack.published, stack: team.name, platform })
      return (await team.admin('deploy', team.caller()))?.status === 0
    },
  },
  {
    name: 'update during a deploy',
    enters: 'scheduled updates',
    weight: (team) => isDeployed(team) && isPulled(team) && canBeSealed(team) && !hangs(team) && 3,
    async run(team) {
      // Few projects have a schedule, restore points and a good release at once, so the action provides them.
      for (const correct of team.corrections.splice(0)) await correct()
      await team.admin(`protect ${SCHEDULE_FLAGS}`)
      if ((await team.admin('deploy --pull'))?.status !== 0) return false
      const meanwhile = { request: intBetween(team.rng, 1, 40), publish: releaseName(team, 'good') }
      await team.admin('deploy', { ...team.caller(), meanwhile })
      return team.stack.updatedTo === meanwhile.publish
    },
  },
  {
    name: 'set updates',
    enters: 'scheduled updates',
    weight: (team) => isPulled(team) && 2,
    async run(team) {
      const written = await team.admin(`protect ${drawUpdates(team.rng)}`)
      return written?.status === 0 && (await deploy(team))?.status === 0
    },
  },
  {
    name: 'deploy with a profile',
    weight: (team) => profileOf(team) !== undefined && 3,
    async run(team) {
      if (chance(team.rng, 0.5)) await edit(team)
      return (await deploy(team, `--profile ${profileOf(team)}`))?.status === 0
    },
  },
  {
    name: 'deploy a migration that hangs',
    enters: 'hanging deploy',
    weight: (team) => isDeployed(team) && hasMigration(team) && !hangs(team) && 1,
    run: (team) => hang(team, ''),
  },
  {
    name: 'rehearse a migration that hangs',
    enters: 'hanging rehearsal',
    weight: (team) => team.hasPoints && canBeSealed(team) && hasMigration(team) && !hangs(team) && 2,
    run: (team) => hang(team, ' --rehearse'),
  },
  { name: 'cancel', weight: (team) => hangs(team) && 6, run: (team) => team.succeeds(`stack cancel ${team.name}`) },
]
