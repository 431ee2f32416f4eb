import type { Service } from './model.js'
import type { Project } from './project.js'

const SOCKET = '/var/run/docker.sock'
const CONFIG_DIRECTORY = '/run/secrets/docker'
/** The key of the config with the registry logins. The hash of a service has it, so it is that of docker compose. */
export const API_SOCKET_CONFIG = '#apisocket'

/** Applies `use_api_socket`. `clientConfig` returns the text of a config.json, and is called only if a service needs it. */
export function withApiSocket(p: Project, clientConfig: () => string): Project {
  if (!Object.values(p.services).some((s) => s.use_api_socket)) return p
  const apply = (s: Service): Service => ({
    ...s,
    environment: { DOCKER_CONFIG: CONFIG_DIRECTORY, ...s.environment },
    volumes: [...(s.volumes ?? []), { type: 'bind', source: SOCKET, target: SOCKET }],
    configs: [...(s.configs ?? []), { source: API_SOCKET_CONFIG, target: `${CONFIG_DIRECTORY}/config.json` }],
  })
  return {
    ...p,
    services: Object.fromEntries(
      Object.entries(p.services).map(([name, s]) => [name, s.use_api_socket ? apply(s) : s]),
    ),
    configs: { ...p.configs, [API_SOCKET_CONFIG]: { content: clientConfig() } },
  }
}
