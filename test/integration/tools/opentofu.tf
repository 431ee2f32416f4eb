terraform {
  required_providers {
    docker = { source = "hashicorp/docker" }
  }
}

variable "image" {}
variable "release" {}

resource "docker_image" "web" {
  name         = var.image
  keep_locally = true
}

resource "docker_network" "automatic" {
  for_each = toset(["bridge", "overlay"])
  name     = "automatic-${each.key}"
  driver   = each.key
}

resource "docker_network" "bridge" {
  name = "subnet-bridge"
  ipam_config {
    # The provider replaces a network that shows a gateway which is not given here.
    subnet  = "10.92.71.0/24"
    gateway = "10.92.71.1"
  }
}

resource "docker_network" "overlay" {
  name       = "subnet-overlay"
  driver     = "overlay"
  attachable = true
  ipam_config {
    subnet  = "10.92.72.0/24"
    gateway = "10.92.72.1"
  }
}

resource "docker_volume" "data" {
  name = "data"
  labels {
    label = "team"
    value = "web"
  }
}

resource "docker_container" "single" {
  name    = "single"
  image   = docker_image.web.image_id
  env     = ["RELEASE=${var.release}"]
  restart = "unless-stopped"
  networks_advanced {
    name    = docker_network.bridge.name
    aliases = ["app"]
  }
  ports {
    internal = 80
    external = 18081
  }
  volumes {
    volume_name    = docker_volume.data.name
    container_path = "/data"
  }
  healthcheck {
    test     = ["CMD", "true"]
    interval = "10s"
  }
}

resource "docker_secret" "password" {
  name = "password"
  data = base64encode("secret")
}

resource "docker_config" "settings" {
  name = "settings"
  data = base64encode("config")
}

resource "docker_service" "web" {
  name = "web"
  task_spec {
    container_spec {
      image = docker_image.web.repo_digest
      env   = { RELEASE = var.release }
      secrets {
        secret_id   = docker_secret.password.id
        secret_name = docker_secret.password.name
        file_name   = "password"
      }
      configs {
        config_id   = docker_config.settings.id
        config_name = docker_config.settings.name
        file_name   = "/settings"
      }
    }
    networks_advanced {
      id = docker_network.overlay.id
    }
  }
  endpoint_spec {
    ports {
      target_port    = 80
      published_port = 18082
    }
  }
  converge_config {
    delay = "1s"
  }
}
