import { type Cli, type Command, Exit, readLine } from './command.js'
import { changeConfig, configDir } from './config-file.js'
import { eraseLogin, findLogin, HUB, storeLogin } from './credential-store.js'
import { readPassword, withTrimmedPassword } from './stdin.js'

/** The key of a registry. Docker Hub has several names that all mean its index. */
const registryName = (server: string | undefined): string =>
  !server || ['docker.io', 'index.docker.io', 'registry-1.docker.io'].includes(server)
    ? HUB
    : server.replace(/^https?:\/\//, '').replace(/\/$/, '')

/** Reads a line from the terminal without showing it. */
export async function readHidden(cli: Cli, prompt: string): Promise<string> {
  cli.err(prompt)
  process.stdin.setRawMode(true)
  let text = ''
  try {
    for await (const b of process.stdin) {
      for (const c of String(b)) {
        if (c === '\r' || c === '\n') return text
        if (c === '\u0003') throw new Exit(130, '')
        text = c === '\u007f' || c === '\b' ? text.slice(0, -1) : text + c
      }
    }
    return text
  } finally {
    process.stdin.setRawMode(false)
    process.stdin.pause()
    cli.err('\n')
  }
}

interface LoginFlags {
  username?: string
  password?: string
  passwordStdin?: boolean
}

/** `login` and `logout`. Logins are stored by a credential helper, or in the configuration file if there is none. */
export function registerLogin(parent: Command, cli: Cli): void {
  parent
    .command('login')
    .description('Authenticate to a registry')
    .argument('[server]')
    .option('-p, --password <password>', 'password or Personal Access Token (PAT)')
    .option('--password-stdin', 'take the password from stdin')
    .option('-u, --username <username>', 'username')
    .action(async (server: string | undefined, f: LoginFlags) => {
      const registry = registryName(server)
      if (f.password !== undefined && f.passwordStdin)
        throw new Exit(1, '--password and --password-stdin are mutually exclusive')
      if (f.passwordStdin && !f.username) throw new Exit(1, 'the --password-stdin option requires --username to be set')
      if (f.password !== undefined)
        cli.err('WARNING! Using --password via the CLI is insecure. Use --password-stdin.\n')
      const isNew = f.username !== undefined || f.password !== undefined
      const known = isNew ? null : findLogin(registry)
      let username = f.username?.trim()
      let { password } = f
      if (f.passwordStdin) password = await readPassword()
      else if (known) {
        cli.out('Authenticating with existing credentials...\n')
        username = known.username
        password = known.password
      }
      if (username === undefined || password === undefined) {
        if (process.stdin.isTTY !== true)
          throw new Exit(1, 'Error: Cannot perform an interactive login from a non TTY device')
        if (username === undefined) {
          cli.err('Username: ')
          username = (await readLine()).trim()
        }
        password = await readHidden(cli, 'Password: ')
      }
      const identitytoken = known?.identityToken ?? ''
      if (!username && !identitytoken) throw new Exit(1, 'username is required')
      if (!password && !identitytoken) throw new Exit(1, 'password is required')
      const api = await cli.api()
      const done = await withTrimmedPassword(password, (tried) => {
        password = tried
        return api.post<{ Status: string; IdentityToken?: string }>('/auth', {
          body: { username, password, serveraddress: registry, ...(identitytoken && { identitytoken }) },
        })
      })
      let isHidden = false
      changeConfig((c) => {
        const identityToken = done.IdentityToken || identitytoken
        isHidden = storeLogin(c, registry, { username: username ?? '', password: password ?? '', identityToken })
      })
      if (!isHidden)
        cli.err(
          `WARNING! Your password will be stored unencrypted in ${configDir()}/config.json.\nConfigure a credential helper to remove this warning.\n\n`,
        )
      cli.out(`${done.Status}\n`)
    })
  parent
    .command('logout')
    .description('Log out from a registry')
    .argument('[server]')
    .action((server: string | undefined) => {
      const registry = registryName(server)
      if (!findLogin(registry)) {
        cli.out(`Not logged in to ${registry}\n`)
        return
      }
      cli.out(`Removing login credentials for ${registry}\n`)
      changeConfig((c) => eraseLogin(c, registry))
    })
}
