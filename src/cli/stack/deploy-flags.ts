// The flags that `stack deploy` and `deploy` share.
import { type Command, Exit, signedSeconds } from '../command.js'
import type { DeployFlags } from './deploy.js'

export interface ProgressFlags {
  readonly progress: string
  readonly quiet?: boolean
}

/** Adds the shared flags to a command. */
export const deployFlags = (command: Command): Command =>
  command
    .option('--cancel-on-interrupt', 'cancel the deploy if this command gets SIGINT, SIGTERM or SIGHUP')
    .option('-d, --detach', 'exit immediately instead of waiting for the services to converge')
    .option('--dry-run', 'validate and show the planned changes without applying them')
    .option('--progress <type>', 'set type of progress output (auto, tty, plain, quiet)', 'auto')
    .option('--prune', 'prune services that are no longer referenced')
    .option('-q, --quiet', 'suppress progress output')
    .option('--resolve-image <when>', 'resolve image digests ("always", "changed", "never")', 'always')
    .option(
      '--wait-timeout <seconds>',
      'maximum time to wait for the services to converge; then the deploy fails',
      signedSeconds,
    )
    .option('--with-registry-auth', 'send registry authentication details to the nodes')

/** Returns the flags with `requiresDigests` set. @throws Exit for an invalid value */
export function checkDeployFlags<Flags extends DeployFlags>(flags: Flags, command: Command): Flags {
  const { resolveImage } = flags
  if (!['always', 'changed', 'never'].includes(resolveImage))
    throw new Exit(1, `invalid --resolve-image ${JSON.stringify(resolveImage)}: use always, changed or never`)
  const requiresDigests = resolveImage === 'always' && command.getOptionValueSource('resolveImage') === 'cli'
  return { ...flags, requiresDigests }
}
