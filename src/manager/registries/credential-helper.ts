import { execFile } from 'node:child_process'
import { RegistryLogin } from '#proto'
import { invalid, unavailable } from '../../common/index.js'

/** How long a helper may take, in ms. It has to ask its cloud for a token. */
const HELPER_TIMEOUT_MS = 20_000
/** The name by which helpers know Docker Hub. */
const HUB = 'https://index.docker.io/v1/'
/** The user name with which an identity token is stored. */
const TOKEN_USER = '<token>'

/** @throws invalid if this cannot be the name of a helper */
export function checkHelper(name: string): void {
  if (!/^[a-z0-9][a-z0-9-]*$/i.test(name))
    throw invalid(
      'badHelper',
      `credential helper "${name}": give the part after "docker-credential-", such as ecr-login`,
    )
}

/**
 * Asks `docker-credential-NAME get` for the login at a registry. Its tokens expire soon, so nothing of the answer is
 * kept. @throws unavailable if the helper fails
 */
export function runCredentialHelper({ registry, helper }: RegistryLogin): Promise<RegistryLogin> {
  const program = `docker-credential-${helper}`
  return new Promise((resolve, reject) => {
    const child = execFile(program, ['get'], { timeout: HELPER_TIMEOUT_MS }, (error, stdout) => {
      const isMissing = (error as NodeJS.ErrnoException | null)?.code === 'ENOENT'
      const why = isMissing ? 'it is not in the PATH of shoald on this manager' : stdout.trim() || error?.message
      if (error) return reject(unavailable('helperFailed', `${program} for ${registry}: ${why}`, { registry }))
      try {
        const { Username = '', Secret = '' } = JSON.parse(stdout) as { Username?: string; Secret?: string }
        const who = Username === TOKEN_USER ? { identityToken: Secret } : { username: Username, password: Secret }
        resolve(RegistryLogin.create({ registry, ...who }))
      } catch {
        // The answer is left out of the message, since it may contain the secret.
        reject(unavailable('helperFailed', `${program} for ${registry}: its output is not valid JSON`, { registry }))
      }
    })
    // The helper may end before it has read the name.
    child.stdin?.on('error', () => {})
    child.stdin?.end(registry === 'docker.io' ? HUB : registry)
  })
}
