// A gRPC service in front of the leader's proposals, so that a write takes the same path as etcd's Put: client process,
// TLS, gRPC, proposal, answer.
import { serviceDefinition, unary } from '../../build/src/common/grpc/index.js'
import { load } from './client.mjs'

const bytes = { encode: (b) => b, decode: (b) => b }
const Api = {
  Put: { path: '/shoal.bench.Api/Put', requestStream: false, responseStream: false, request: bytes, response: bytes },
}

/** `put(value)` resolves when the value is applied. */
export const addApi = (server, put) =>
  server.addService(serviceDefinition(Api), {
    Put: unary(async (value) => {
      await put(value)
      return Buffer.alloc(0)
    }),
  })

export const loadApi = ({ bytes: size, ...options }) =>
  load({ ...options, path: Api.Put.path, message: () => Buffer.alloc(size, 'x') })
