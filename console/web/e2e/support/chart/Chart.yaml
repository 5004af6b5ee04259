apiVersion: v2
name: payment-gateway
version: 1.4.0
appVersion: 2.7.1
