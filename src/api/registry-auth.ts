import type { FastifyRequest } from 'fastify'
import type { RegistryAuth } from '../runtime/index.js'
import { parseClientJson } from './client-json.js'

/**
 * Reads the credentials of a request. If they cannot be read, there are none, as with dockerd, since some clients send
 * anything if none are needed.
 */
export function registryAuth(request: FastifyRequest): RegistryAuth {
  const header = request.headers['x-registry-auth']
  return { ...(typeof header === 'string' ? decodedAuth(header) : {}), ...clientAgent(request) }
}

/** Decodes the header's value, which is also what a service stores. */
export function decodedAuth(header: string): RegistryAuth {
  try {
    const auth: unknown = parseClientJson(Buffer.from(header, 'base64url').toString('utf8'))
    return auth !== null && typeof auth === 'object' ? auth : {}
  } catch {
    return {}
  }
}

/** The client's User-Agent, which is forwarded to registries. */
export const clientAgent = (request: FastifyRequest): { userAgent?: string } => {
  const userAgent = request.headers['user-agent']
  return userAgent ? { userAgent } : {}
}
