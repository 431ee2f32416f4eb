import type { Command } from '../command.js'
import { bringUp, type CreateFlags, createFlags, style } from './bring-up.js'
import type { Context } from './context.js'
import { Progress } from './progress.js'

/** Registers `create` and `scale`. */
export function registerCreate(parent: Command, context: Context): void {
  createFlags(parent.command('create').description('Creates containers for a service'))
    .argument('[service...]')
    .action(async (services: string[], f: CreateFlags) => {
      using progress = new Progress(context.cli, style(context))
      await bringUp(context, await context.api(), services, { ...f, deps: true, start: false }, { progress })
    })
  parent
    .command('scale')
    .description('Scale services')
    .argument('<service=number...>')
    .option('--no-deps', "don't start linked services")
    .action(async (all: string[], f: { deps: boolean }) => {
      using progress = new Progress(context.cli, style(context))
      const flags: CreateFlags = { pull: 'policy', recreate: false, deps: f.deps, start: true, scale: all }
      const names = all.map((a) => a.split('=')[0]!)
      await bringUp(context, await context.api(), names, flags, { progress })
    })
}
