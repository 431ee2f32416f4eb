import type { commands } from '../../lab/index.js'
import { type Command, Exit } from '../command.js'
import { shoalContext } from '../context/current.js'
import { labContexts } from './context.js'

type Flags = Parameters<typeof import('../../lab/index.js').exercise>[1] & { readonly force?: boolean }

/** Adds `lab exercise`. */
export function registerExercise(
  named: (verb: string, description: string) => Command,
  terminal: (force?: boolean) => commands.Terminal,
): void {
  const command = named('exercise', 'List the exercises, prepare a lab for one, or check the result')
  // The list, and the texts of a named exercise, need no lab, whichever labs the machine has.
  command.parent?.hook('preAction', (_, running) => {
    if (running !== command) return
    const { name = 'lab', check, task, solution } = command.opts<Partial<Flags>>()
    const printsText = Boolean(task || solution)
    const needsLab = check || (command.args.length > 0 ? !printsText : printsText)
    if (!needsLab) command.setOptionValue('name', name)
  })
  command
    .argument('[name-or-file]')
    .option('--check', 'print what is still missing, and exit with status 1 until the exercise is solved')
    .option('--task', 'print the task, and leave the lab as it is')
    .option('--solution', 'print a solution')
    .option('--force', "do not prompt before replacing a lab that is not an exercise's")
    .option('--subnet <a.b.c>', "first three bytes of the hosts' network")
    .action(async (nameOrFile: string | undefined, o: Flags) => {
      const { exercise } = await import('../../lab/index.js')
      const { DOCKER_HOST, SHOAL_HOST, DOCKER_CONTEXT } = process.env
      const overrides = Object.entries({ DOCKER_HOST, SHOAL_HOST, DOCKER_CONTEXT }).flatMap(([k, v]) => (v ? k : []))
      const contexts = { ...labContexts, current: shoalContext, overrides }
      if (!(await exercise(nameOrFile, o, terminal(o.force), contexts))) throw new Exit(1)
    })
}
