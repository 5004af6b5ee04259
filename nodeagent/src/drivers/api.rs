//! The messages, clients and servers that are compiled from `proto/`.

pub mod csi {
    tonic::include_proto!("csi.v1");
}

pub mod device_plugin {
    tonic::include_proto!("v1beta1");
}

pub mod dra {
    tonic::include_proto!("k8s.io.kubelet.pkg.apis.dra.v1");
}

pub mod dra_health {
    tonic::include_proto!("v1alpha1");
}

pub mod pod_resources {
    tonic::include_proto!("v1");
}

pub mod registration {
    tonic::include_proto!("pluginregistration");
}
