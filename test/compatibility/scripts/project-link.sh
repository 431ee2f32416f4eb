# Releases are directories behind the link "current", and share their settings.
mkdir -p app/releases/{1,2} app/shared/conf
echo settings >app/shared/conf/file
release() {
  cd "$HOME/app/releases/$1"
  echo "release $1" >version
  write_compose "web: {$SERVER, volumes: ['../../shared/conf:/conf:ro', './version:/version:ro']}"
  ln -sfn "releases/$1" ../../current
  cd ../../current
}

release 1
status first 'deploy'
text first-files 'in_task web cat /version /conf/file'
release 2
status second 'deploy'
text second-files 'in_task web cat /version /conf/file'
