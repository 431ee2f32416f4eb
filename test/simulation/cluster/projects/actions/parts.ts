// Deploying some services of a project, and deploying without a start.
import { pick } from '../../../../integration/operations/generator.js'
import { chance } from '../draw-project.js'
import { deploy, edit, isDeployed, spoil } from './releases.js'
import type { Action, Team } from './team.js'

const someService = ({ rng, project }: Team): string => pick(rng, Object.keys(project.services))

export const PART_ACTIONS: readonly Action[] = [
  {
    name: 'deploy a service',
    weight: () => 3,
    async run(team) {
      const { rng } = team
      if (isDeployed(team) && chance(rng, 0.1)) await team.shoal(`stack rm ${team.name}`)
      await edit(team)
      if (chance(rng, 0.25)) await spoil(team)
      return (await deploy(team, someService(team)))?.status === 0
    },
  },
  {
    name: 'deploy without a start',
    weight: () => 1.5,
    async run(team) {
      const { rng } = team
      if (isDeployed(team) && chance(rng, 0.7)) await team.shoal(`stack rm ${team.name}`)
      await edit(team)
      const command = await deploy(team, `${chance(rng, 0.2) ? `${someService(team)} ` : ''}--no-start`)
      if (chance(rng, 0.3)) await (chance(rng, 0.5) ? edit(team) : spoil(team))
      if (chance(rng, 0.8)) await deploy(team)
      return command?.status === 0
    },
  },
]
