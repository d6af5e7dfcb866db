apiVersion: v2
name: edgora
description: "Servers of an Edgora consortium: nodes, allocators and their bus."
type: application
version: 0.10.0
appVersion: 0.10.0 # of the images
kubeVersion: ">=1.27.0-0"
