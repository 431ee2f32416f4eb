// Making, refreshing, updating and removing a sealed copy of a project. checks/copies.ts has their checks.
import { pick } from '../../../../integration/operations/generator.js'
import { copyName } from '../checks/copies.js'
import { chance } from '../draw-project.js'
import { newRelease } from './releases.js'
import { type Action, drawFault, type Team } from './team.js'

/** The teams whose copy may exist. */
const withCopy = new WeakSet<Team>()
/** The teams whose copy exists for certain. Without --copy-of, a deploy under a free name makes an ordinary project. */
const withCertainCopy = new WeakSet<Team>()

export const hasCopy = (team: Team): boolean => withCopy.has(team)

/** Copies the project, often from a branch in another checkout. */
async function copy(team: Team): Promise<boolean> {
  if (team.sharedImage !== 'built' || chance(team.rng, 0.5)) return copyCheckout(team)
  const branch = `ann/${team.name}-${team.cluster.operator.sim.next('edit') + 100}`
  await team.perform({ clone: team.checkouts.at(-1)!, to: branch })
  team.checkouts.push(branch)
  await newRelease(team)
  return copyCheckout(team).finally(() => team.checkouts.pop())
}

async function copyCheckout(team: Team): Promise<boolean> {
  const line = `deploy -p ${copyName(team.name)} --copy-of ${team.name} --data copy`
  const meanwhile = chance(team.rng, 0.25) && { meanwhile: { phase: 'copy', fault: drawFault(team.rng) } }
  const command = await team.shoal(line, { as: undefined, writes: true, ...meanwhile })
  if (command?.status === 0 || command?.isDisturbed) withCopy.add(team)
  if (command?.status === 0) withCertainCopy.add(team)
  else withCertainCopy.delete(team)
  return command?.status === 0
}

export const COPY_ACTIONS: readonly Action[] = [
  {
    name: 'make a copy',
    features: ['copies'],
    enters: 'copy',
    weight: (team) => team.hasPoints && !withCopy.has(team) && 1.5,
    run: copy,
  },
  { name: 'refresh a copy', weight: (team) => team.hasPoints && withCopy.has(team) && 2, run: copy },
  {
    name: 'change a copy',
    weight: (team) => withCertainCopy.has(team) && 1,
    run: (team) =>
      team.succeeds(`${pick(team.rng, ['deploy --data copy -p', 'stack rollback'])} ${copyName(team.name)}`, {
        as: undefined,
      }),
  },
  {
    name: 'remove a copy',
    weight: (team) => withCopy.has(team) && 2,
    run: async (team) => {
      withCertainCopy.delete(team)
      return (
        (await team.succeeds(`stack rm --volumes ${copyName(team.name)}`, { as: undefined })) && withCopy.delete(team)
      )
    },
  },
]
