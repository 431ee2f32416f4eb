/**
 * The release of Docker whose API and behaviour Shoal offers. Tools and registries compare it before they work with an
 * engine.
 */
export const DOCKER_VERSION = '29.0.0'
