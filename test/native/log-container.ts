import { type Json, makeConfig, TestContainer } from './helpers.js'

/** A container on the shim that runs a script and sends its lines to a log server as `forward` says, beside its own log file. */
export const logContainer = (
  { base, image }: { readonly base: string; readonly image: string },
  script: string,
  forward: Json,
  log: Json = {},
): TestContainer =>
  new TestContainer(base, image, makeConfig(['/bin/sh', '-c', script]), {
    log: {
      driver: 'json-file',
      path: null,
      maxSizeBytes: 0,
      maxFiles: 1,
      mode: 'blocking',
      bufferBytes: 1 << 20,
      extra: null,
      ...log,
      forward: { address: '127.0.0.1', tag: 'tag1', hostname: 'host1', bufferBytes: 1 << 20, fields: {}, ...forward },
    },
  })
