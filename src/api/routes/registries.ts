import type { FastifyInstance } from 'fastify'
import { RegistryLogin } from '#proto'
import { invalid } from '../../common/index.js'
import type { FeatureApis } from '../../manager/index.js'
import type { RegistryAuth } from '../../runtime/index.js'
import { reportObjects } from '../audit/report.js'
import { object } from '../body.js'
import type { ApiModules } from '../contract.js'
import { type Query, text } from '../query.js'
import { clientGone } from '../streams.js'

interface LoginBody {
  readonly serveraddress?: string
  readonly username?: string
  readonly password?: string
  readonly identitytoken?: string
  readonly helper?: string
}
const LOGIN_BODY = {
  serveraddress: 'string',
  username: 'string',
  password: 'string',
  identitytoken: 'string',
  helper: 'string',
} as const

const HUB = new Set(['', 'index.docker.io', 'registry-1.docker.io'])

function hostOf(address: string): string {
  const host = address.replace(/^https?:\/\//, '').replace(/\/.*$/, '')
  return HUB.has(host) ? 'docker.io' : host
}

/** A login of the cluster in the form that docker's clients send. */
export const authOf = ({ username, password, identityToken }: RegistryLogin): RegistryAuth =>
  identityToken ? { identitytoken: identityToken } : { username, password }

/** The cluster's logins at registries (docs/api.md). A login is stored only if the registry accepts it. */
export function registerRegistries(app: FastifyInstance, m: ApiModules): void {
  const registries = (): FeatureApis['registries'] => m.cluster.features().registries

  app.get('/shoal/registries', async () =>
    registries()
      .list()
      .map((l) => ({ Registry: l.registry, Username: l.username, Helper: l.helper })),
  )

  app.post('/shoal/registries', async (request, reply) => {
    const logins = registries()
    const body = object<LoginBody>(request.body, LOGIN_BODY, 'login')
    const { username = '', password = '', identitytoken: identityToken = '', helper = '' } = body
    const registry = hostOf(body.serveraddress ?? '')
    if (helper === '' && identityToken === '' && (username === '' || password === ''))
      throw invalid('noCredentials', `a login at ${registry} needs username and password, or a credential helper`)
    const login = RegistryLogin.create({ registry, username, password, identityToken, helper })
    // A helper is asked when its response is needed, since managers that lack it now may get it later.
    if (helper === '') {
      const token = await m.engine.images.login(registry, { auth: authOf(login), signal: clientGone(request) })
      if (token !== '') Object.assign(login, { identityToken: token, password: '' })
    }
    await logins.login(login)
    reportObjects(request, [{ name: registry, stack: '' }])
    return reply.code(204).send()
  })

  app.delete('/shoal/registries', async (request, reply) => {
    const registry = hostOf(text(request.query as Query, 'registry'))
    await registries().logout(registry)
    reportObjects(request, [{ name: registry, stack: '' }])
    return reply.code(204).send()
  })
}
