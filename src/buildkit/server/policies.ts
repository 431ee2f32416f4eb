// Source policies are refused: a build that ignored its policy would use sources that the user has forbidden.
import type { ControlSolveRequest } from '#proto/buildkit'
import { unimplemented } from '../../common/index.js'

const regoRefusal = (): Error =>
  unimplemented(
    'sourcePolicy',
    'build policies (Dockerfile.rego, --policy) are not supported: to build without them, use --policy disabled=true',
  )

export function refusePolicies(r: ControlSolveRequest): void {
  if (r.sourcePolicy?.rules.length)
    throw unimplemented(
      'sourcePolicy',
      'source policies are not supported: unset EXPERIMENTAL_BUILDKIT_SOURCE_POLICY, and pin sources with --build-context',
    )
  if (r.proxyNetwork) throw regoRefusal()
}

/**
 * A policy session means a policy only with a local context. For a remote one, buildx always opens a session, since it
 * cannot know whether there is a policy file.
 */
export function refusePolicySession(
  request: { readonly hasPolicySession?: boolean },
  options: Readonly<Record<string, string>>,
  inputs: Readonly<Record<string, unknown>>,
): void {
  const isRemote = Boolean(options.context) || 'context' in inputs || 'dockerfile' in inputs
  if (request.hasPolicySession && !isRemote) throw regoRefusal()
}
